//! Describes how two values differ.

use std::fmt::Debug;

/// Values with a longer text are not shown whole.
const WHOLE_CHARS: usize = 80;

/// `None` if the values are equal. For large values, gives the place of the first difference, and the two lines there.
pub(super) fn differ<T: PartialEq + Debug>(found: &T, expected: &T) -> Option<String> {
    if found == expected {
        return None;
    }

    let whole = [found, expected].map(|value| format!("{value:?}"));
    let is_short = whole.iter().all(|text| text.len() <= WHOLE_CHARS);
    let first = first_difference(&format!("{found:#?}"), &format!("{expected:#?}")).filter(|_| !is_short);

    first.or_else(|| Some(format!("{} in place of {}", whole[0], whole[1])))
}

/// Compares two texts of `{:#?}`, in which the indentation shows the nesting. `None` if they differ outside of any
/// bracket.
fn first_difference(found: &str, expected: &str) -> Option<String> {
    // The lines that have opened the enclosing brackets, each with the number of its complete items.
    let mut path: Vec<(&str, usize)> = Vec::new();

    for (line, other) in found.lines().map(str::trim).zip(expected.lines().map(str::trim)) {
        if line != other {
            let names = path.iter().map(|(opening, items)| name(opening, *items));
            let place: Vec<String> = names.filter(|name| !name.is_empty()).collect();
            let what = format!("{} in place of {}", item(line), item(other));
            return (!place.is_empty()).then(|| format!("{what}, at {}", place.join(" > ")));
        }

        if is_closing(line) {
            path.pop();
        }
        if line.ends_with(['{', '[', '(']) {
            path.push((line, 0));
        } else if let Some((_, items)) = path.last_mut() {
            *items += 1;
        }
    }
    None
}

fn is_closing(line: &str) -> bool {
    line.starts_with(['}', ']', ')'])
}

fn name(opening: &str, items: usize) -> String {
    let name = opening.trim_end_matches(['{', '[', '(', ' ', ':']);
    if opening.ends_with('[') { format!("{name}[{items}]") } else { name.to_owned() }
}

fn item(line: &str) -> String {
    if is_closing(line) { "nothing".to_owned() } else { format!("`{}`", line.trim_end_matches(',')) }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[derive(Clone, Debug, PartialEq)]
    struct Shop {
        stock: BTreeMap<&'static str, Vec<(u32, u32)>>,
    }

    #[test]
    fn a_large_value_is_described_by_its_first_difference() {
        let expected = Shop { stock: [("ink", vec![(1, 1); 20]), ("pens", vec![(2, 2); 20])].into() };
        let mut changed = expected.clone();
        changed.stock.get_mut("pens").unwrap()[17].1 = 9;
        let mut shorter = expected.clone();
        shorter.stock.get_mut("ink").unwrap().pop();

        assert_eq!(differ(&expected, &expected), None);
        assert_eq!(
            differ(&changed, &expected).unwrap(),
            r#"`9` in place of `2`, at Shop > stock > "pens"[17]"#
        );
        assert_eq!(
            differ(&shorter, &expected).unwrap(),
            r#"nothing in place of `(`, at Shop > stock > "ink"[19]"#
        );
        assert_eq!(differ(&[1, 2], &[1, 3]).unwrap(), "[1, 2] in place of [1, 3]");
    }
}
