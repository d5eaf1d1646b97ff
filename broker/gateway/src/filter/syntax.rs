//! Parses the conditions of a filter.
//!
//! ```text
//! any       = all ("or" all)*
//! all       = operand ("and" operand)*
//! operand   = "not" operand | "(" any ")" | condition
//! condition = FIELD OPERATOR VALUE
//! ```
//!
//! A field and a value need no quotes, even with spaces, so where a word ends depends on its place in the condition.

use super::condition::Condition;
use super::expression::{Expression, Node};

const CONDITIONS_MAX: usize = 64;
/// How deep parentheses and `not` may be nested.
const DEPTH_MAX: usize = 16;

/// Longer operators come first.
const OPERATORS: [&str; 8] = ["==", "!=", "<=", ">=", "=", "<", ">", "~"];
const OPERATOR_CHARS: [char; 5] = ['=', '!', '<', '>', '~'];
/// Phones and word processors type the last pair.
const QUOTES: [(char, char); 3] = [('"', '"'), ('\'', '\''), ('\u{201c}', '\u{201d}')];
const AND: [&str; 2] = ["and", "&&"];
const OR: [&str; 2] = ["or", "||"];

/// Why a text is not a valid list of conditions.
#[derive(Debug)]
pub(super) struct SyntaxError {
    /// The offset in the text, in bytes.
    pub(super) at: usize,
    pub(super) cause: String,
}

pub(super) fn parse(text: &str) -> Result<Expression, SyntaxError> {
    let mut parser = Parser { text, rest: text, conditions: Vec::new(), depth: 0, is_negated: false };
    let root = parser.any()?;

    match parser.peek() {
        None => Ok(Expression::new(root, parser.conditions)),
        Some(')') => parser.fail("this `)` has no `(` before it"),
        Some(_) => parser.fail("expected `and` or `or`"),
    }
}

/// Whether the author probably meant conditions, and not a text that happens to contain an operator.
///
/// Logs, URLs and markup are full of `level=info`, but they rarely begin with `status = ` or continue with `or total>5`.
pub(super) fn looks_like_conditions(text: &str) -> bool {
    let words: Vec<&str> = text.split_whitespace().map(|word| word.trim_start_matches('(')).collect();
    let words: Vec<&str> = words.into_iter().filter(|word| !matches!(*word, "" | "!")).collect();
    let is_keyword = |word: &&str| is_connective(word) || word.eq_ignore_ascii_case("not");

    (0..words.len()).any(|index| {
        let follows_keyword = index > 0 && is_keyword(&words[index - 1]);
        let word = words[index].trim_start_matches(['!', '(']);
        let next = words.get(index + 1);

        let is_condition = match word.find(OPERATOR_CHARS) {
            None => is_name(word) && next.is_some_and(|next| is_operator_like(next)),
            Some(at) => {
                let is_combined = follows_keyword || next.is_some_and(|next| is_connective(next));
                is_combined && is_name(&word[..at]) && starts_with_operator(&word[at..])
            }
        };
        is_condition && (index == 0 || follows_keyword)
    })
}

/// The text between the quotes, if all of `text` is quoted.
pub(super) fn unquoted(text: &str) -> Option<&str> {
    QUOTES.into_iter().find_map(|(opening, closing)| text.strip_prefix(opening)?.strip_suffix(closing))
}

fn is_name(word: &str) -> bool {
    let name = unquoted(word).unwrap_or(word);
    name.contains(char::is_alphanumeric) && name.chars().all(|c| c.is_alphanumeric() || "_-.@$[]".contains(c))
}

fn is_connective(word: &str) -> bool {
    AND.iter().chain(&OR).any(|connective| word.eq_ignore_ascii_case(connective))
}

/// Also true for the operators of other languages, such as `<>` and `===`.
fn is_operator_like(word: &str) -> bool {
    word.chars().all(|c| OPERATOR_CHARS.contains(&c)) && word.contains(|c| c != '!')
}

fn starts_with_operator(text: &str) -> bool {
    OPERATORS.iter().any(|operator| text.starts_with(operator))
}

/// The text after a keyword in any letter case, if `text` begins with that keyword.
fn after_keyword<'a>(text: &'a str, keyword: &str) -> Option<&'a str> {
    let (start, rest) = text.split_at_checked(keyword.len())?;
    let is_symbol = !keyword.starts_with(char::is_alphabetic);
    let is_whole = is_symbol || rest.chars().next().is_none_or(|c| c.is_whitespace() || "()".contains(c));

    (start.eq_ignore_ascii_case(keyword) && is_whole).then_some(rest)
}

fn starts_with_connective(text: &str) -> bool {
    AND.iter().chain(&OR).any(|connective| after_keyword(text, connective).is_some())
}

struct Parser<'a> {
    text: &'a str,
    /// The part of `text` that is not parsed yet.
    rest: &'a str,
    conditions: Vec<Condition>,
    depth: usize,
    /// Whether the next condition directly follows a `not`.
    is_negated: bool,
}

impl<'a> Parser<'a> {
    fn any(&mut self) -> Result<Node, SyntaxError> {
        self.joined(OR, Self::all, Node::Or)
    }

    fn all(&mut self) -> Result<Node, SyntaxError> {
        self.joined(AND, Self::operand, Node::And)
    }

    fn joined(
        &mut self,
        connective: [&str; 2],
        part: fn(&mut Self) -> Result<Node, SyntaxError>,
        join: fn(Vec<Node>) -> Node,
    ) -> Result<Node, SyntaxError> {
        let mut parts = vec![part(self)?];
        while let Some(rest) = connective.iter().find_map(|word| after_keyword(self.rest.trim_start(), word))
        {
            self.rest = rest;
            parts.push(part(self)?);
        }

        Ok(if parts.len() == 1 { parts.remove(0) } else { join(parts) })
    }

    fn operand(&mut self) -> Result<Node, SyntaxError> {
        if self.peek() == Some('(') {
            self.is_negated = false;
            let inner = self.nested(&self.rest[1..], Self::any)?;
            if self.peek() != Some(')') {
                return self.fail("expected `and`, `or` or `)`");
            }
            self.rest = &self.rest[1..];
            return Ok(inner);
        }

        // In `not = 1`, it is the name of a field.
        match after_keyword(self.rest, "not").filter(|rest| !starts_with_operator(rest.trim_start())) {
            Some(rest) => {
                self.is_negated = true;
                Ok(Node::Not(Box::new(self.nested(rest, Self::operand)?)))
            }
            None => self.condition(),
        }
    }

    /// Continues at `rest`, one level deeper.
    fn nested(
        &mut self,
        rest: &'a str,
        part: fn(&mut Self) -> Result<Node, SyntaxError>,
    ) -> Result<Node, SyntaxError> {
        if self.depth == DEPTH_MAX {
            return self.fail(&format!("parentheses and `not` may be nested at most {DEPTH_MAX} deep"));
        }

        self.rest = rest;
        self.depth += 1;
        let node = part(self);
        self.depth -= 1;
        node
    }

    fn condition(&mut self) -> Result<Node, SyntaxError> {
        if self.conditions.len() == CONDITIONS_MAX {
            return self.fail(&format!("a filter may contain at most {CONDITIONS_MAX} conditions"));
        }

        let path = self.field()?;
        let operator = self.operator()?;
        let operand = self.value()?;

        self.is_negated = false;
        self.conditions.push(Condition::new(path, operator, operand));
        Ok(Node::Condition(self.conditions.len() - 1))
    }

    fn field(&mut self) -> Result<&'a str, SyntaxError> {
        if let Some(path) = self.quoted()? {
            return Ok(path);
        }

        // The text `not found code=5` must not become a condition that every JSON record meets.
        let ends_at_space = |after: &str| {
            self.is_negated || starts_with_connective(after) || after_keyword(after, "not").is_some()
        };
        let is_end = |&(at, c): &(usize, char)| {
            OPERATOR_CHARS.contains(&c)
                || "()\"".contains(c)
                || c.is_whitespace() && ends_at_space(&self.rest[at + c.len_utf8()..])
        };
        let end = self.rest.char_indices().find(is_end).map_or(self.rest.len(), |(at, _)| at);

        let path = self.rest[..end].trim_end();
        if path.is_empty() || starts_with_connective(path) && path.contains(char::is_whitespace) {
            return self.fail("expected a condition such as `status = PAID`");
        }
        self.rest = &self.rest[end..];
        Ok(path)
    }

    fn operator(&mut self) -> Result<&'static str, SyntaxError> {
        self.peek();
        let known = OPERATORS.into_iter().find(|operator| self.rest.starts_with(operator));
        // `<>` is not `<` with a value that begins with `>`.
        let Some(operator) = known.filter(|it| !self.rest[it.len()..].starts_with(['=', '<', '>', '~']))
        else {
            return self.fail("expected one of the operators =, !=, <, <=, >, >= and ~");
        };

        self.rest = &self.rest[operator.len()..];
        Ok(operator)
    }

    /// A value without quotes ends at `and`, at `or`, or at a `)` that it has not opened itself.
    fn value(&mut self) -> Result<&'a str, SyntaxError> {
        if let Some(value) = self.quoted()? {
            return Ok(value);
        }

        let start = self.rest;
        let mut end = start.len();
        let mut open_parentheses = 0_usize;
        let mut is_first_word = true;
        for (at, c) in start.char_indices() {
            let connective_at = if c.is_whitespace() { at + c.len_utf8() } else { at };
            let is_connective =
                (c.is_whitespace() || "&|".contains(c)) && starts_with_connective(&start[connective_at..]);
            if is_connective || c == ')' && open_parentheses == 0 {
                end = at;
                break;
            }

            match c {
                '(' => open_parentheses += 1,
                ')' => open_parentheses -= 1,
                // The first word may be a URL or base64.
                '=' | '<' | '>' | '~' if !is_first_word => {
                    self.rest = &start[at..];
                    return self.fail(
                        "found a second operator. Put `and` or `or` between conditions, or quote the value",
                    );
                }
                _ => is_first_word &= !c.is_whitespace(),
            }
        }

        let value = start[..end].trim_end();
        if value.split_whitespace().next().is_none_or(is_operator_like) {
            return self.fail("expected a value");
        }
        self.rest = &start[end..];
        Ok(value)
    }

    /// Reads a quoted text, if one comes next.
    fn quoted(&mut self) -> Result<Option<&'a str>, SyntaxError> {
        let next = self.peek();
        let Some((opening, closing)) = QUOTES.into_iter().find(|(opening, _)| Some(*opening) == next) else {
            return Ok(None);
        };
        let Some((text, rest)) = self.rest[opening.len_utf8()..].split_once(closing) else {
            return self.fail("this quote is never closed");
        };

        self.rest = rest;
        Ok(Some(text))
    }

    /// Skips spaces, and returns the next character.
    fn peek(&mut self) -> Option<char> {
        self.rest = self.rest.trim_start();
        self.rest.chars().next()
    }

    fn fail<T>(&self, cause: &str) -> Result<T, SyntaxError> {
        Err(SyntaxError { at: self.text.len() - self.rest.len(), cause: cause.to_owned() })
    }
}
