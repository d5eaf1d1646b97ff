//! Conditions that are combined with `and`, `or` and `not`.

use std::collections::BTreeMap;
use std::fmt;

use serde_json::Value;

use super::condition::{Condition, for_each_at};

#[derive(Debug)]
pub(super) enum Node {
    /// The index of a condition.
    Condition(usize),
    Not(Box<Node>),
    And(Vec<Node>),
    Or(Vec<Node>),
}

#[derive(Debug)]
pub(super) struct Expression {
    root: Node,
    conditions: Vec<Condition>,
    /// The indexes of the conditions on each field. A long list is then converted once, however many conditions read it.
    by_path: BTreeMap<String, Vec<usize>>,
}

impl Expression {
    pub(super) fn new(root: Node, conditions: Vec<Condition>) -> Self {
        let mut by_path = BTreeMap::<_, Vec<_>>::new();
        for (index, condition) in conditions.iter().enumerate() {
            by_path.entry(condition.path.to_ascii_lowercase()).or_default().push(index);
        }

        Self { root, conditions, by_path }
    }

    pub(super) fn holds_in(&self, json: &Value) -> bool {
        let mut holds = vec![false; self.conditions.len()];
        for (path, indexes) in &self.by_path {
            for_each_at(json, path, &mut |field| {
                for &index in indexes {
                    holds[index] = holds[index] || self.conditions[index].holds_for(field);
                }
            });
        }

        self.root.evaluate(&holds)
    }

    /// Every nested `and` and `or` gets parentheses, so the reader needs no rule of precedence.
    fn show(&self, node: &Node, is_nested: bool) -> String {
        let (operands, word) = match node {
            Node::Condition(index) => return self.conditions[*index].to_string(),
            Node::Not(operand) => return format!("not ({})", self.show(operand, false)),
            Node::And(operands) => (operands, " and "),
            Node::Or(operands) => (operands, " or "),
        };

        let shown = operands.iter().map(|operand| self.show(operand, true)).collect::<Vec<_>>().join(word);
        if is_nested { format!("({shown})") } else { shown }
    }
}

impl Node {
    fn evaluate(&self, holds: &[bool]) -> bool {
        match self {
            Self::Condition(index) => holds[*index],
            Self::Not(operand) => !operand.evaluate(holds),
            Self::And(operands) => operands.iter().all(|operand| operand.evaluate(holds)),
            Self::Or(operands) => operands.iter().any(|operand| operand.evaluate(holds)),
        }
    }
}

impl fmt::Display for Expression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.show(&self.root, false))
    }
}
