import { existsSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path/posix";
import { anchorOf, anchorsOf, withoutCode } from "./markdown.ts";

/** Both paths are relative to the root of their `LinkedTree`. */
export interface Link {
  readonly page: string;
  readonly path: string;
  readonly heading: string | undefined;
}

/** A folder whose files refer to each other: the repository, or an unpacked archive. */
export class LinkedTree {
  readonly #root: string;

  constructor(root: string) {
    this.#root = root;
  }

  isBroken({ path, heading }: Link): boolean {
    if (!this.#has(path)) return true;
    return heading !== undefined && !anchorsOf(join(this.#root, path)).includes(heading);
  }

  /** Returns the Markdown links of a page, except those to other sites. */
  linksOf(page: string): readonly Link[] {
    const targets = withoutCode(this.#read(page)).matchAll(/\]\((?!\w+:)([^)#\s]*)(?:#([^)]*))?\)/g);
    return [...targets].map(([, path = "", heading]) => ({
      page,
      path: path === "" ? page : join(dirname(page), path),
      heading,
    }));
  }

  /** Text refers to a page as `docs/page.md#anchor`, `"Heading" in docs/page.md` or `docs/page.md lists under Heading`. */
  referencesOf(file: string): readonly Link[] {
    const source = this.#read(file);
    if (!source.includes(".md")) return [];
    // A reference can continue in the next line of a comment. In a compiled string, its quotes are escaped.
    const found = source
      .replaceAll(/\n *(\*|\/\/|#) /g, " ")
      .replaceAll('\\"', '"')
      .matchAll(/(?:"([^"\n]+)" in `?)?(?<![\w./-])([\w./-]+\.md)\b(?:#([\w-]+)| lists under (\w+))?/g);
    return [...found].map(([, before, path = "", anchor, after]) => {
      const title = before ?? after;
      return { ...this.#linkTo(path, file), heading: title === undefined ? anchor : anchorOf(title) };
    });
  }

  /** Returns the paths in a file that begin with one of the repository's folders, such as `examples/deploy`. */
  pathsOf(file: string): readonly Link[] {
    const found = this.#read(file).matchAll(
      /(?<![\w./-])(?:bench|docs|examples|scripts|src|test|tools)\/[\w./-]*\w/g,
    );
    return [...found].map(([path]) => this.#linkTo(path, file));
  }

  #linkTo(path: string, page: string): Link {
    const beside = join(dirname(page), path);
    return { page, path: this.#has(beside) ? beside : path, heading: undefined };
  }

  #has(path: string): boolean {
    return existsSync(join(this.#root, path));
  }

  #read(file: string): string {
    return readFileSync(join(this.#root, file), "utf8");
  }
}
