//! Rewrites the text of a `.proto` file, as a registry has printed it, into text that `protox` parses.
//!
//! A registry's parser accepts more than protoc does, and its printer is not exact. For example, Karapace prints
//! `reserved 2, "mail";`, and Kafka Connect uses options without importing their definitions. So whatever affects neither the
//! bytes nor the JSON is removed: comments, services, reserved names and nearly all options. Every token keeps its line.

const LABELS: [&str; 3] = ["optional", "required", "repeated"];
/// The options of a field that affect its bytes or its JSON.
const FIELD_OPTIONS: [&str; 2] = ["packed", "json_name"];

pub(super) fn simplify(text: &str) -> String {
    let mut rewriter =
        Rewriter { tokens: tokens(text), next: 0, is_proto3: false, out: String::new(), line: 0 };
    let mut blocks = Vec::new();

    while rewriter.next < rewriter.tokens.len() {
        rewriter.statement(&mut blocks);
    }
    rewriter.out
}

#[derive(Clone, Copy)]
struct Token<'t> {
    text: &'t str,
    line: usize,
    follows_space: bool,
}

/// Splits the text into words, strings and single other characters, and drops the comments.
fn tokens(text: &str) -> Vec<Token<'_>> {
    let is_word = |character: char| character.is_alphanumeric() || character == '_';
    let mut tokens = Vec::new();
    let mut rest = text;
    let mut line = 0;
    let mut follows_space = false;

    while let Some(first) = rest.chars().next() {
        let is_comment = rest.starts_with("//") || rest.starts_with("/*");
        let length = match first {
            '/' if rest.starts_with("//") => rest.find('\n'),
            '/' if is_comment => rest[2..].find("*/").map(|end| end + 4),
            '"' | '\'' => Some(rest.len() - crate::limits::after_string(&rest[1..], first).len()),
            _ if is_word(first) => rest.find(|next| !is_word(next)),
            _ => Some(first.len_utf8()),
        };
        let (text, after) = rest.split_at(length.unwrap_or(rest.len()));

        let is_space = is_comment || first.is_whitespace();
        if !is_space {
            tokens.push(Token { text, line, follows_space });
        }
        follows_space = is_space;
        line += text.matches('\n').count();
        rest = after;
    }
    tokens
}

/// What a pair of braces contains.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Block {
    Fields,
    Oneof,
    Enum,
}

struct Rewriter<'t> {
    tokens: Vec<Token<'t>>,
    next: usize,
    is_proto3: bool,
    out: String,
    /// The last line of `out`.
    line: usize,
}

impl<'t> Rewriter<'t> {
    /// Handles the tokens up to the next `;` or brace. `blocks` are the open braces.
    fn statement(&mut self, blocks: &mut Vec<Block>) {
        let block = blocks.last().copied();
        let mut opens = Block::Fields;

        match [0, 1, 2, 3].map(|ahead| self.peek(ahead)) {
            ["}", ..] => {
                blocks.pop();
                return self.keep();
            }
            ["syntax", "=", version, _] if block.is_none() => self.is_proto3 = version.contains("proto3"),
            // The value of an enum may be named like a keyword.
            [_, "=", ..] | ["option", "map_entry", ..] => {}
            ["option" | "reserved", ..] => return self.skip_through(";"),
            ["service", _, "{", _] | ["oneof", _, "{", "}"] => return self.skip_through("}"),
            ["oneof", _, "{", _] => opens = Block::Oneof,
            ["enum", _, "{", _] => opens = Block::Enum,
            [";" | "message" | "extend" | "extensions", ..] | ["map", "<", ..] => {}
            [first, ..] if LABELS.contains(&first) => self.next += usize::from(block == Some(Block::Oneof)),
            // Karapace prints the fields of a proto2 descriptor without `optional`.
            _ if block == Some(Block::Fields) && !self.is_proto3 => self.out.push_str(" optional "),
            _ => {}
        }

        loop {
            match self.peek(0) {
                "" | "}" => return,
                ";" => return self.keep(),
                "{" => {
                    blocks.push(opens);
                    return self.keep();
                }
                "[" => self.field_options(),
                _ => self.keep(),
            }
        }
    }

    fn field_options(&mut self) {
        let mut kept = Vec::new();
        self.next += 1;

        while !["]", ""].contains(&self.peek(0)) {
            let option = [0, 1, 2].map(|ahead| self.peek(ahead));
            if FIELD_OPTIONS.contains(&option[0]) && option[1] == "=" {
                kept.push(option.concat());
            }

            while ![",", "]", ""].contains(&self.peek(0)) {
                self.skip_one();
            }
            self.next += usize::from(self.peek(0) == ",");
        }
        self.next += 1;

        if !kept.is_empty() {
            self.out.push_str(&format!(" [{}]", kept.join(", ")));
        }
    }

    /// Skips the rest of a statement that ends with `;` or with a block.
    fn skip_through(&mut self, end: &str) {
        while !self.peek(0).is_empty() {
            self.skip_one();
            if self.tokens[self.next - 1].text == end {
                return;
            }
        }
    }

    /// Skips a token, or brackets with all that they contain.
    fn skip_one(&mut self) {
        let mut depth = 0_usize;

        while let Some(token) = self.tokens.get(self.next) {
            self.next += 1;
            match token.text {
                "{" | "[" | "(" => depth += 1,
                "}" | "]" | ")" => depth = depth.saturating_sub(1),
                _ => {}
            }
            if depth == 0 {
                return;
            }
        }
    }

    fn keep(&mut self) {
        let token = self.tokens[self.next];
        self.next += 1;

        if token.line > self.line {
            self.out.push_str(&"\n".repeat(token.line - self.line));
        } else if token.follows_space {
            self.out.push(' ');
        }
        self.out.push_str(token.text);
        self.line = token.line + token.text.matches('\n').count();
    }

    /// Returns an empty text after the last token.
    fn peek(&self, ahead: usize) -> &'t str {
        self.tokens.get(self.next + ahead).map_or("", |token| token.text)
    }
}
