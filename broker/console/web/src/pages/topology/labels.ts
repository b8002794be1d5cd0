// Places the label of each edge away from other edges and labels.
import type { Point } from './columns'

/** The ends of the first curve of an edge. */
export type Segment = [Point, Point]

const [WIDTH, HEIGHT] = [36, 13]

/** Positions along a curve, in order of preference. */
const POSITIONS = [0.5, 0.3, 0.7, 0.15, 0.85]

/** A point on the cubic curve with level ends that `graph.ts` draws. */
function pointAt([from, to]: Segment, t: number): Point {
  return {
    x: from.x + (to.x - from.x) * (1.5 * t * (1 - t) + t ** 3),
    y: from.y + (to.y - from.y) * t * t * (3 - 2 * t),
  }
}

/** The total height by which a label at `point` overlaps labels at `others`. */
const overlaps = (point: Point, others: Point[]) =>
  others
    .filter(({ x }) => Math.abs(x - point.x) < WIDTH)
    .reduce((sum, { y }) => sum + Math.max(0, Math.ceil(HEIGHT - Math.abs(y - point.y))), 0)

/** The centre of each segment's label. */
export function placeLabels(segments: Segment[]): Point[] {
  const edges = POSITIONS.map((t) => segments.map((segment) => pointAt(segment, t)))
  const placed: Point[] = []
  for (const index of segments.keys()) {
    // Covering a label is worse than touching any number of edges.
    const costs = edges.map(
      (points) =>
        overlaps(points[index]!, placed) * HEIGHT * segments.length +
        overlaps(points[index]!, points),
    )
    placed.push(edges[costs.indexOf(Math.min(...costs))]![index]!)
  }
  return placed
}
