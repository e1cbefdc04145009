import type { DiagramRow, SequenceDiagram } from "./diagram.ts";

const NODE_COLUMN_WIDTH_PX = 90;
const ROW_HEIGHT_PX = 18;
const LEFT_MARGIN_PX = 90;
const TOP_MARGIN_PX = 40;
/** The width of the text column beside the columns. */
const DESCRIPTION_COLUMN_WIDTH_PX = 620;

const NODE_STATUS_STYLES = {
  up: 'stroke="#555" stroke-width="1.5"',
  paused: 'stroke="#c80" stroke-width="7" stroke-opacity="0.5"',
  offline: 'stroke="#888" stroke-width="1.5" stroke-dasharray="2 4"',
  absent: undefined,
} as const;

/** Renders the diagram as a complete SVG document. */
export function diagramToSvg({
  nodeColumnIndexes,
  rows,
  omittedRowCount,
  columnTitle,
  nodeStatusHistory,
  invariantViolation,
}: SequenceDiagram): string {
  const laneXCoordinate = (columnIndex: number): number =>
    LEFT_MARGIN_PX + nodeColumnIndexes.indexOf(columnIndex) * NODE_COLUMN_WIDTH_PX;
  const textX = LEFT_MARGIN_PX + nodeColumnIndexes.length * NODE_COLUMN_WIDTH_PX;
  const height = TOP_MARGIN_PX + (rows.length + 2) * ROW_HEIGHT_PX;
  const titles = nodeColumnIndexes.map((columnIndex) =>
    drawSvgText(
      laneXCoordinate(columnIndex),
      TOP_MARGIN_PX - 14,
      columnTitle(columnIndex),
      'text-anchor="middle"',
    ),
  );
  const before =
    omittedRowCount > 0
      ? [drawSvgText(textX, TOP_MARGIN_PX - 14, `… ${omittedRowCount} rows before these`)]
      : [];
  const body = rows.map((row, index) => {
    const y = TOP_MARGIN_PX + index * ROW_HEIGHT_PX;
    const pieces = nodeColumnIndexes.map((columnIndex) =>
      drawLifelineSegment(
        laneXCoordinate(columnIndex),
        y,
        nodeStatusHistory.nodeStatusAt(columnIndex, row.atMs),
      ),
    );
    const times = row.repeatCount > 1 ? ` (${row.repeatCount} times)` : "";
    return [
      ...pieces,
      drawSvgText(8, y + 4, row.atMs.toFixed(3)),
      drawSvgEventMarker(row, y, laneXCoordinate, nodeColumnIndexes),
      drawSvgText(textX, y + 4, row.text + times),
    ].join("");
  });
  const end = drawSvgText(
    8,
    height - ROW_HEIGHT_PX,
    `${invariantViolation.invariant}: ${invariantViolation.seen}`,
    'fill="#b00"',
  );
  const width = textX + DESCRIPTION_COLUMN_WIDTH_PX;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}" font-family="monospace" font-size="11">`,
    '<defs><marker id="head" markerWidth="8" markerHeight="8" refX="7" refY="4" orient="auto"><path d="M0 0 8 4 0 8z" fill="#06c"/></marker></defs>',
    '<rect width="100%" height="100%" fill="#fff"/>',
    ...titles,
    ...before,
    ...body,
    end,
    "</svg>",
  ].join("\n");
}

function drawLifelineSegment(x: number, y: number, state: keyof typeof NODE_STATUS_STYLES): string {
  const style = NODE_STATUS_STYLES[state];
  if (style === undefined) return "";
  return `<line x1="${x}" y1="${y - ROW_HEIGHT_PX / 2}" x2="${x}" y2="${y + ROW_HEIGHT_PX / 2}" ${style}/>`;
}

function drawSvgEventMarker(
  row: DiagramRow,
  y: number,
  laneXCoordinate: (columnIndex: number) => number,
  columnIndexes: readonly number[],
): string {
  if (!columnIndexes.includes(row.nodeColumnIndex)) return "";
  const x = laneXCoordinate(row.nodeColumnIndex);
  if (row.senderColumnIndex === undefined || !columnIndexes.includes(row.senderColumnIndex))
    return `<circle cx="${x}" cy="${y}" r="3.5" fill="#333"/>`;
  const fromX = laneXCoordinate(row.senderColumnIndex);
  if (!row.isMessageLost)
    return `<line x1="${fromX}" y1="${y}" x2="${x}" y2="${y}" stroke="#06c" marker-end="url(#head)"/>`;
  const tipX = x - Math.sign(x - fromX) * 20;
  return `<line x1="${fromX}" y1="${y}" x2="${tipX}" y2="${y}" stroke="#b00" stroke-dasharray="4 3"/>${drawSvgText(tipX, y + 4, "✗", 'fill="#b00" text-anchor="middle"')}`;
}

function drawSvgText(x: number, y: number, words: string, style = ""): string {
  const safe = words.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll(">", "&gt;");
  return `<text x="${x}" y="${y}" ${style}>${safe}</text>`;
}
