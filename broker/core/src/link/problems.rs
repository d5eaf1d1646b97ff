//! The topic config `flotilla.link.problems`: what a link cannot copy, although no partition has stopped.
//!
//! The value is a list of sentences. A comma separates them, so commas and percent signs within a sentence are percent-encoded.

/// The limits keep the value far below the size of a config.
const MAX_PROBLEMS: usize = 20;
const MAX_CHARS: usize = 400;

/// The value for these problems. `None` if there are none.
pub fn encode(problems: &[String]) -> Option<String> {
    let shorten = |problem: &String| problem.chars().take(MAX_CHARS).collect::<String>();
    let mut named: Vec<String> = problems.iter().take(MAX_PROBLEMS).map(shorten).collect();
    if problems.len() > MAX_PROBLEMS {
        named.push(format!("{} more problems are in the link's output", problems.len() - MAX_PROBLEMS));
    }

    let items: Vec<String> =
        named.iter().map(|problem| problem.replace('%', "%25").replace(',', "%2C")).collect();
    (!items.is_empty()).then(|| items.join(","))
}

/// The problems in a value. Any client can set the config, so control characters are replaced.
pub fn decode(value: &str) -> impl Iterator<Item = String> {
    let items = value.split(',').filter(|item| !item.is_empty());
    items.map(|item| item.replace("%2C", ",").replace("%25", "%").replace(char::is_control, "?"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sentences_keep_their_commas_and_their_number_is_limited() {
        let problems = ["group 'a,%2C' is hidden, see it".to_owned(), "b".to_owned()];
        assert_eq!(decode(&encode(&problems).unwrap()).collect::<Vec<_>>(), problems);
        assert_eq!(encode(&[]), None);

        let many = encode(&vec![",".repeat(10_000); 100]).unwrap();
        assert!(many.len() < i16::MAX as usize);
        assert_eq!(decode(&many).last().unwrap(), "80 more problems are in the link's output");
    }
}
