//! Translates a pattern so that the `regex` crate matches the same texts as Java. The translation knows a fixed list of
//! constructs and refuses all others, because the two dialects read many of the same characters differently.

use std::iter::Peekable;
use std::ops::RangeInclusive;
use std::vec;

use super::tokens::{Token, tokens};

/// Java's dot matches none of its five line terminators.
const DOT: &str = r"[^\n\r\x{85}\x{2028}\x{2029}]";
/// With `(?iu)`, Java treats the Turkish forms of the letter i as equal to the English forms.
const LETTER_I: &str = "iIıİ";

/// The translation has no flags, and the same groups as the pattern. The `regex` crate must have accepted the pattern,
/// because that limits the depth of the recursion.
///
/// # Errors
/// The first construct that has no translation, and the remedy.
pub(super) fn translate(pattern: &str) -> Result<String, String> {
    let mut translator = Translator { tokens: tokens(pattern)?.into_iter().peekable(), text: String::new() };
    translator.alternatives(Flags::default())?;

    Ok(translator.text)
}

#[derive(Clone, Copy, Default)]
struct Flags {
    ignores_case: bool,
    has_unicode_case: bool,
    dot_matches_all: bool,
}

struct Translator {
    tokens: Peekable<vec::IntoIter<Token>>,
    text: String,
}

impl Translator {
    fn take(&mut self, wanted: char) -> bool {
        self.tokens.next_if_eq(&Token::Plain(wanted)).is_some()
    }

    fn take_while(&mut self, is_wanted: impl Fn(char) -> bool) -> String {
        let mut taken = String::new();
        while let Some(&Token::Plain(next)) =
            self.tokens.peek().filter(|it| it.plain().is_some_and(&is_wanted))
        {
            taken.push(next);
            self.tokens.next();
        }
        taken
    }

    /// Translates the rest of a group, or the whole pattern. Returns whether that part can match the empty text.
    fn alternatives(&mut self, mut flags: Flags) -> Result<bool, String> {
        let mut earlier_may_be_empty = false;
        let mut may_be_empty = true;

        while let Some(token) = self.tokens.next() {
            match token {
                Token::Plain(')') => break,
                Token::Plain('|') => {
                    self.text.push('|');
                    earlier_may_be_empty |= may_be_empty;
                    may_be_empty = true;
                }
                token => {
                    let atom_may_be_empty = self.atom(token, &mut flags)?;
                    may_be_empty &= self.quantifier(atom_may_be_empty)?;
                }
            }
        }
        Ok(earlier_may_be_empty || may_be_empty)
    }

    /// Returns whether the atom can match the empty text.
    fn atom(&mut self, token: Token, flags: &mut Flags) -> Result<bool, String> {
        match token {
            Token::Plain('(') => return self.group(flags),
            Token::Plain(anchor @ ('^' | '$')) => {
                self.text.push(anchor);
                return Ok(true);
            }
            Token::Anchor(anchor) => {
                self.text.push_str(anchor);
                return Ok(true);
            }
            Token::Plain('*' | '+' | '?' | '{') => {
                return Err(
                    "possessive and repeated quantifiers, as in a*+, are not supported. Use a single \
                            quantifier"
                        .to_owned(),
                );
            }
            Token::Plain('[') => self.class(*flags)?,
            Token::Plain('.') => self.text.push_str(if flags.dot_matches_all { "(?s:.)" } else { DOT }),
            Token::Class { text, has_one_case } => self.named_class(&text, has_one_case, *flags)?,
            Token::Plain(character) | Token::Literal(character) => self.literal(character, *flags)?,
        }
        Ok(false)
    }

    /// Translates the atom's quantifier, if there is one. Returns whether both together can match the empty text.
    fn quantifier(&mut self, atom_may_be_empty: bool) -> Result<bool, String> {
        let quantifier = if self.take('{') {
            let bounds = self.take_while(|it| it.is_ascii_digit() || it == ',');
            if !self.take('}') {
                return Err("a quantifier such as {1,3} may contain only digits and a comma".to_owned());
            }
            format!("{{{bounds}}}")
        } else if let Some(sign) = ['*', '+', '?'].into_iter().find(|sign| self.take(*sign)) {
            sign.to_string()
        } else {
            return Ok(atom_may_be_empty);
        };

        // Java would capture the last, empty repetition.
        if atom_may_be_empty && quantifier != "?" {
            return Err(
                "repeating a group that can be empty, as in (a*)+, is not supported. Write (a+)*".to_owned()
            );
        }

        self.text.push_str(&quantifier);
        if self.take('?') {
            self.text.push('?');
        }
        Ok(["*", "?", "{0"].iter().any(|start| quantifier.starts_with(start)))
    }

    /// Translates what follows an opening parenthesis. Flags such as `(?i)` apply to the rest of the outer group.
    fn group(&mut self, outer: &mut Flags) -> Result<bool, String> {
        let mut flags = *outer;

        if !self.take('?') {
            self.text.push('(');
        } else if self.take('<') {
            let name = self.take_while(|it| it != '>');
            self.take('>');
            self.text.push_str(&format!("(?<{name}>"));
        } else {
            self.flags(&mut flags)?;
            if self.take(')') {
                *outer = flags;
                return Ok(true);
            }
            self.take(':');
            self.text.push_str("(?:");
        }

        let may_be_empty = self.alternatives(flags)?;
        self.text.push(')');
        Ok(may_be_empty)
    }

    fn flags(&mut self, flags: &mut Flags) -> Result<(), String> {
        let mut is_on = true;

        for flag in self.take_while(|it| it != ':' && it != ')').chars() {
            match flag {
                '-' => is_on = false,
                'i' => flags.ignores_case = is_on,
                'u' => flags.has_unicode_case = is_on,
                's' => flags.dot_matches_all = is_on,
                _ => return Err(format!("the flag (?{flag}) is not supported. Use only i, s and u")),
            }
        }
        Ok(())
    }

    fn literal(&mut self, character: char, flags: Flags) -> Result<(), String> {
        if !flags.ignores_case || !flags.has_unicode_case {
            self.text.push('[');
            self.range(character..=character, flags)?;
            self.text.push(']');
        } else if LETTER_I.contains(character) {
            self.text.push_str(&format!("[{LETTER_I}]"));
        } else {
            self.text.push_str(&format!("(?i:{})", escaped(character)));
        }
        Ok(())
    }

    fn named_class(&mut self, text: &str, has_one_case: bool, flags: Flags) -> Result<(), String> {
        if has_one_case && flags.ignores_case {
            return Err(
                r"(?i) is not supported for a class such as \p{Lower}. Use \p{Alpha} or \p{L}".to_owned()
            );
        }

        self.text.push_str(text);
        Ok(())
    }

    /// Translates what follows an opening bracket.
    fn class(&mut self, flags: Flags) -> Result<(), String> {
        self.text.push('[');
        if self.take('^') {
            self.text.push('^');
        }

        let mut is_empty = true;
        while let Some(token) = self.tokens.next() {
            match token {
                Token::Plain(']') if !is_empty => break,
                Token::Plain('[') => self.nested_class(flags)?,
                Token::Plain('&') if self.take('&') => {
                    if is_empty || !self.take('[') {
                        return Err(
                            "&& is supported only before a nested class, as in [a-z&&[^x]]".to_owned()
                        );
                    }
                    self.text.push_str("&&");
                    self.nested_class(flags)?;
                }
                Token::Plain(sign @ ('-' | '~')) if self.take(sign) => return Err(doubled(sign)),
                Token::Plain(first) | Token::Literal(first) => self.class_member(first, flags)?,
                Token::Class { text, has_one_case } => self.named_class(&text, has_one_case, flags)?,
                Token::Anchor(_) => return Err("a class cannot contain an anchor".to_owned()),
            }
            is_empty = false;
        }

        self.text.push(']');
        Ok(())
    }

    fn nested_class(&mut self, flags: Flags) -> Result<(), String> {
        if self.take(':') {
            return Err(
                r"Java has no classes such as [:alpha:]. Write \p{Alpha}, or escape the colon".to_owned()
            );
        }

        self.class(flags)
    }

    /// Translates a character in a class, or the range that begins with that character.
    fn class_member(&mut self, first: char, flags: Flags) -> Result<(), String> {
        if !self.take('-') {
            return self.range(first..=first, flags);
        }

        match self.tokens.peek() {
            Some(Token::Plain('-')) => Err(doubled('-')),
            Some(Token::Plain('[' | ']')) => {
                self.text.push_str(&escaped('-'));
                self.range(first..=first, flags)
            }
            Some(&(Token::Plain(last) | Token::Literal(last))) => {
                self.tokens.next();
                self.range(first..=last, flags)
            }
            _ => Err("a range must end with a character".to_owned()),
        }
    }

    /// Writes a range into a class, and under `(?i)` also the other case of the range's letters.
    fn range(&mut self, range: RangeInclusive<char>, flags: Flags) -> Result<(), String> {
        self.text.push_str(&format!("{}-{}", escaped(*range.start()), escaped(*range.end())));
        if !flags.ignores_case {
            return Ok(());
        }

        for letter in range.filter(|it| it.is_lowercase() || it.is_uppercase()) {
            if flags.has_unicode_case {
                return Err("(?iu) is not supported for letters in a class. Write (?-i:[aA])".to_owned());
            }
            if !letter.is_ascii() {
                return Err(format!(
                    "in Java, (?i) does not apply to {letter}. Write (?iu) to ignore the case of that letter, or \
                     (?-i:{letter}) to keep it"
                ));
            }
            self.text.extend([letter.to_ascii_lowercase(), letter.to_ascii_uppercase()]);
        }
        Ok(())
    }
}

fn escaped(character: char) -> String {
    format!(r"\x{{{:x}}}", u32::from(character))
}

fn doubled(sign: char) -> String {
    format!(r"{sign}{sign} is not supported in a class. Write \{sign} for that character")
}
