//! Positions of the servers in the topology picture. Each source is to the left of its replicas. All lengths are in
//! CSS pixels.

/// Horizontal space between two columns, which holds the edges.
const GAP: usize = 64;
/// Number of rows up to which boxes have two lines of text.
const ROOMY_ROWS_MAX: usize = 8;

/// Size of a server's box, and the positions of its content.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Shape {
    pub(super) width: usize,
    pub(super) height: usize,
    /// Vertical distance between two rows.
    pitch: usize,
    /// Baseline of the name.
    pub(super) name_y: usize,
    /// Start and baseline of the state.
    pub(super) state: (usize, usize),
    /// Top left corner of the lag plot or progress bar, which is 64 by 16.
    pub(super) plot: (usize, usize),
}

const ROOMY: Shape = Shape { width: 204, height: 50, pitch: 62, name_y: 20, state: (10, 39), plot: (130, 25) };
const DENSE: Shape = Shape { width: 390, height: 24, pitch: 28, name_y: 17, state: (200, 17), plot: (318, 4) };

/// Top left corner of a box, and the path of the edge from its parent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) x: usize,
    pub(super) y: usize,
    /// SVG path. Empty for a root.
    pub(super) path: String,
}

/// Size of the picture and the place of each box.
#[derive(Debug)]
pub(super) struct Layout {
    pub(super) shape: Shape,
    pub(super) width: usize,
    pub(super) height: usize,
    pub(super) places: Vec<Place>,
}

/// Lays out a forest, given the depth of each node in depth-first order. Each leaf gets its own row.
pub(super) fn arrange(depths: &[usize]) -> Layout {
    // The column and the first and last row of each subtree, with the index of its parent.
    let mut spans: Vec<(usize, usize, usize, Option<usize>)> = Vec::new();
    let is_leaf = |index: usize| depths.get(index + 1) <= depths.get(index);
    let mut rows = 0;
    for (index, &depth) in depths.iter().enumerate() {
        let below = depths.iter().enumerate().skip(index + 1).take_while(|(_, other)| **other > depth);
        let leaves = below.filter(|(index, _)| is_leaf(*index)).count().max(1);
        let parent = spans.iter().rposition(|span| span.0 < depth);
        spans.push((depth, rows, rows + leaves - 1, parent));
        rows += usize::from(is_leaf(index));
    }
    let shape = if rows <= ROOMY_ROWS_MAX { ROOMY } else { DENSE };
    let mut places: Vec<Place> = Vec::new();
    for (depth, first, last, parent) in spans {
        // In a tall picture, a source stays at the top of its replicas, where it is visible without scrolling.
        let last = if shape == ROOMY { last } else { first };
        let (x, y) = (depth * (shape.width + GAP), (first + last) * shape.pitch / 2);
        let path = parent.and_then(|parent| places.get(parent)).map(|parent| edge(shape, parent, y));
        places.push(Place { x, y, path: path.unwrap_or_default() });
    }
    let width = places.iter().map(|place| place.x + shape.width).max().unwrap_or_default();
    let height = places.iter().map(|place| place.y + shape.height).max().unwrap_or_default();
    Layout { shape, width, height, places }
}

/// Returns the path from `parent` to a box at the height `y` in the next column. Its last part is straight and belongs
/// to this edge alone, so that the line style can be read among many edges.
fn edge(shape: Shape, parent: &Place, y: usize) -> String {
    let (x, from, to) = (parent.x + shape.width, parent.y + shape.height / 2, y + shape.height / 2);
    if shape == DENSE {
        // Many curves would merge into a wedge, so these edges share one vertical line.
        return format!("M{x} {from}h16V{to}H{}", x + GAP - 6);
    }
    format!("M{x} {from}C{} {from} {} {to} {} {to}H{}", x + 28, x + 4, x + 36, x + GAP - 6)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn source_is_centered_beside_its_replicas() {
        let places = arrange(&[0, 1, 2, 2, 1, 0]).places;
        let found: Vec<_> = places.iter().map(|place| (place.x, place.y, !place.path.is_empty())).collect();
        let expected =
            [(0, 62, false), (268, 31, true), (536, 0, true), (536, 62, true), (268, 124, true), (0, 186, false)];
        assert_eq!(found, expected);
        assert!(places[4].path.starts_with("M204 87C"), "{}", places[4].path);
    }

    #[test]
    fn boxes_never_overlap() {
        let star = |replicas: usize| [vec![0], vec![1; replicas]].concat();
        for depths in [vec![0], star(8), star(39), (0..9).collect(), [0, 1, 2, 1].repeat(7)] {
            let Layout { shape, places, .. } = arrange(&depths);
            for (index, one) in places.iter().enumerate() {
                let apart = |other: &Place| one.x != other.x || one.y.abs_diff(other.y) > shape.height;
                assert!(places[..index].iter().all(apart), "{depths:?}");
            }
        }
    }
}
