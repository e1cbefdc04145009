import { dirname, join, normalize } from "node:path/posix";

interface Source {
  readonly file: string;
  readonly source: string;
}

interface Place {
  readonly number: number;
  lowest: number;
  isOpen: boolean;
}

/** Returns the groups of files that form import cycles, using Tarjan's algorithm for strongly connected components. */
export function importCycles(sources: readonly Source[]): readonly (readonly string[])[] {
  const imports = new Map(sources.map(({ file, source }) => [file, importsOf(file, source)]));
  const places = new Map<string, Place>();
  const open: string[] = [];
  const circles: string[][] = [];

  const visit = (file: string): Place => {
    const place: Place = { number: places.size, lowest: places.size, isOpen: true };
    places.set(file, place);
    open.push(file);
    for (const imported of imports.get(file) ?? []) {
      if (!imports.has(imported)) continue;
      const known = places.get(imported);
      if (known === undefined) place.lowest = Math.min(place.lowest, visit(imported).lowest);
      else if (known.isOpen) place.lowest = Math.min(place.lowest, known.number);
    }
    if (place.lowest < place.number) return place;
    const circle = open.splice(open.indexOf(file));
    for (const each of circle) {
      const known = places.get(each);
      if (known !== undefined) known.isOpen = false;
    }
    if (circle.length > 1) circles.push(circle.sort());
    return place;
  };
  for (const file of imports.keys()) if (!places.has(file)) visit(file);
  return circles;
}

function importsOf(file: string, source: string): readonly string[] {
  return [...source.matchAll(/(?:from|import\(?)\s*"(\.[^"]+)"/g)].map(([, path]) =>
    normalize(join(dirname(file), path ?? "")),
  );
}
