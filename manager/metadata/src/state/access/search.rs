//! Finds the rules about one resource without reading all rules. A request can name 200,000 resources.

use std::net::IpAddr;

use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};

use super::acls::{AclBinding, MAX_RESOURCE_BYTES, Operation, Pattern, Resource, Who};

/// Up to so many rules with one pattern are read one by one. If there are more, most are for other addresses.
const FEW: usize = 16;

/// The rules that name `who`, that count for this address, and whose pattern matches the resource.
pub(super) fn rules_about<'a>(
    rules: &'a RedBlackTreeSetSync<AclBinding>,
    who: Who,
    from: IpAddr,
    resource: &Resource<&str>,
) -> Vec<&'a AclBinding> {
    let first = AclBinding::first_of(who, Resource::Cluster);
    let mut search = Search { rules, from, first, found: Vec::new() };
    match resource {
        Resource::Cluster => search.take(Resource::Cluster),
        Resource::Topic(name) => search.take_matching(Resource::Topic, name),
        Resource::Group(name) => search.take_matching(Resource::Group, name),
        Resource::TransactionalId(name) => search.take_matching(Resource::TransactionalId, name),
    }
    search.found
}

/// Whether any of these patterns matches the resource.
pub(super) fn covers(
    patterns: &RedBlackTreeMapSync<Resource<Pattern>, usize>,
    resource: &Resource<&str>,
) -> bool {
    let (kind, name): (fn(Pattern) -> Resource<Pattern>, _) = match resource {
        Resource::Cluster => return patterns.contains_key(&Resource::Cluster),
        Resource::Topic(name) => (Resource::Topic, name),
        Resource::Group(name) => (Resource::Group, name),
        Resource::TransactionalId(name) => (Resource::TransactionalId, name),
    };
    let has = |pattern| patterns.contains_key(&kind(pattern));
    if has(Pattern::Any) || Pattern::exactly(*name).is_ok_and(has) {
        return true;
    }

    let mut start = longest_start(name);
    while let Ok(wanted) = Pattern::prefix(start).map(kind) {
        let before = patterns.range::<Resource<Pattern>, _>(..=&wanted).next_back();
        let Some(before) = before.and_then(|(before, _)| prefix_like(before, &wanted)) else { break };
        if start.starts_with(before) {
            return true;
        }
        start = common_start(start, before);
    }
    false
}

/// The longest start of a name that a pattern can hold.
fn longest_start(name: &str) -> &str {
    (0..=MAX_RESOURCE_BYTES.min(name.len())).rev().find_map(|len| name.get(..len)).unwrap_or_default()
}

/// The prefix in `resource`, if that is the same kind of resource as `other`.
fn prefix_like<'a>(resource: &'a Resource<Pattern>, other: &Resource<Pattern>) -> Option<&'a str> {
    match (resource, other) {
        (Resource::Topic(Pattern::Prefix(prefix)), Resource::Topic(_))
        | (Resource::Group(Pattern::Prefix(prefix)), Resource::Group(_))
        | (Resource::TransactionalId(Pattern::Prefix(prefix)), Resource::TransactionalId(_)) => {
            Some(prefix.as_str())
        }
        _ => None,
    }
}

struct Search<'a> {
    rules: &'a RedBlackTreeSetSync<AclBinding>,
    from: IpAddr,
    /// The lowest rule about the resource that was looked up last.
    first: AclBinding,
    found: Vec<&'a AclBinding>,
}

impl<'a> Search<'a> {
    /// Takes the rules with exactly this resource.
    fn take(&mut self, resource: Resource<Pattern>) {
        self.first.resource = resource;
        let Self { rules, from, first, found } = self;
        let is_same = |rule: &&AclBinding| rule.who == first.who && rule.resource == first.resource;
        let same: Vec<_> =
            rules.range::<AclBinding, _>(&*first..).take_while(is_same).take(FEW + 1).collect();
        if same.len() <= FEW {
            return found.extend(same.into_iter().filter(|rule| rule.is_from(*from)));
        }
        for operation in Operation::ALL {
            for from in [None, Some(from.to_canonical())] {
                let start = AclBinding { operation, from, ..first.clone() };
                let is_next =
                    |rule: &&AclBinding| is_same(rule) && (rule.operation, rule.from) == (operation, from);
                found.extend(rules.range(start..).take_while(is_next));
            }
        }
    }

    fn take_matching(&mut self, kind: fn(Pattern) -> Resource<Pattern>, name: &str) {
        self.take(kind(Pattern::Any));
        if let Ok(exactly) = Pattern::exactly(name) {
            self.take(kind(exactly));
        }
        let mut longest = Some(longest_start(name));
        while let Some((start, Ok(prefix))) = longest.map(|start| (start, Pattern::prefix(start))) {
            self.take(kind(prefix));
            // A shorter prefix in a rule sorts before `start`, so the prefix just before `start` begins with it, too.
            longest = self.prefix_before().map(|before| common_start(start, before));
        }
    }

    /// The prefix in the rule before those that were looked up last, if it is for the same user and kind of resource.
    fn prefix_before(&self) -> Option<&'a str> {
        let before = self
            .rules
            .range::<AclBinding, _>(..&self.first)
            .next_back()
            .filter(|rule| rule.who == self.first.who)?;
        prefix_like(&before.resource, &self.first.resource)
    }
}

fn common_start<'a>(text: &'a str, other: &str) -> &'a str {
    let same = text.chars().zip(other.chars()).take_while(|(a, b)| a == b);
    &text[..same.map(|(a, _)| a.len_utf8()).sum()]
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::state::access::{Effect, UserName};

    fn who() -> impl Strategy<Value = Who> {
        prop_oneof![Just(Who::Everyone), "[ab]".prop_map(|name| Who::User(UserName::new(&name).unwrap()))]
    }

    fn rule() -> impl Strategy<Value = AclBinding> {
        let pattern = || {
            prop_oneof![
                1 => Just(Pattern::Any),
                2 => "[aéè]{1,3}".prop_map(|name| Pattern::exactly(name).unwrap()),
                6 => "[aéè]{1,4}".prop_map(|name| Pattern::prefix(name).unwrap()),
            ]
        };
        let resource = prop_oneof![
            1 => Just(Resource::Cluster),
            4 => pattern().prop_map(Resource::Topic),
            4 => pattern().prop_map(Resource::Group),
            4 => pattern().prop_map(Resource::TransactionalId),
        ];
        let effect = prop_oneof![Just(Effect::Allow), Just(Effect::Deny)];
        (who(), resource, effect)
            .prop_map(|(who, resource, effect)| AclBinding { effect, ..AclBinding::first_of(who, resource) })
    }

    fn matches(pattern: &Pattern, name: &str) -> bool {
        match pattern {
            Pattern::Any => true,
            Pattern::Exactly(exactly) => name == exactly.as_str(),
            Pattern::Prefix(start) => name.starts_with(start.as_str()),
        }
    }

    const HERE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    #[test]
    fn among_the_rules_for_many_addresses_it_finds_those_for_one() {
        let all = AclBinding::first_of(Who::Everyone, Resource::Topic(Pattern::Any));
        let reads = |from| AclBinding { operation: Operation::Read, from, ..all.clone() };
        let wanted =
            [all.clone(), reads(Some(HERE)), AclBinding { effect: Effect::Deny, ..reads(Some(HERE)) }];
        for others in [1, 200] {
            let others = (0..others).map(|host| reads(Some([10, 0, 0, host].into())));
            let rules = others.chain(wanted.clone()).collect();
            assert!(
                rules_about(&rules, Who::Everyone, HERE, &Resource::Topic("lines")).into_iter().eq(&wanted)
            );
        }
    }

    proptest! {
        #[test]
        fn the_search_finds_what_a_comparison_with_each_rule_finds(
            rules in prop::collection::btree_set(rule(), 0..100),
            who in who(),
            name in "[aéè]{0,5}|[aéè]{200,300}",
        ) {
            let rules: RedBlackTreeSetSync<_> = rules.into_iter().collect();
            for resource in [Resource::Cluster, Resource::Topic(&*name), Resource::Group(&*name), Resource::TransactionalId(&*name)] {
                let is_about = |rule: &&AclBinding| match (&rule.resource, &resource) {
                    (Resource::Cluster, Resource::Cluster) => true,
                    (Resource::Topic(pattern), Resource::Topic(name))
                    | (Resource::TransactionalId(pattern), Resource::TransactionalId(name))
                    | (Resource::Group(pattern), Resource::Group(name)) => matches(pattern, name),
                    _ => false,
                };
                let expected: Vec<&AclBinding> = rules.iter().filter(|rule| rule.who == who).filter(is_about).collect();
                let mut found = rules_about(&rules, who.clone(), HERE, &resource);
                found.sort();
                prop_assert_eq!(found, expected);

                let patterns = rules.iter().map(|rule| (rule.resource.clone(), 1)).collect();
                prop_assert_eq!(covers(&patterns, &resource), rules.iter().any(|rule| is_about(&rule)));
            }
        }
    }
}
