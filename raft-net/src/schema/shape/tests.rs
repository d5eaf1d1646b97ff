//! Changes of types, traced and compared.

#![allow(dead_code, reason = "the types are only traced")]

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use serde::de::DeserializeOwned;

use super::*;
use crate::HostPort;
use crate::schema::trace::trace;

fn change<Old: DeserializeOwned, New: DeserializeOwned>() -> Result<Fit, String> {
    trace::<New>().reads(&trace::<Old>())
}

fn refusal<Old: DeserializeOwned, New: DeserializeOwned>() -> String {
    change::<Old, New>().unwrap_err()
}

macro_rules! types {
    ($($item:item)*) => { $(#[derive(Deserialize)] $item)* };
}

types! {
    enum Pay<T> { Pay { cents: T } }
    enum PayThenRefund { Pay { cents: u32 }, Refund { cents: u32 } }
    enum RefundThenPay { Refund { cents: u32 }, Pay { cents: u32 } }
    enum Renamed { Charge { amount: u32 } }
    enum Aliased { #[serde(alias = "Pay")] Charge { #[serde(alias = "cents")] amount: u32 } }
    struct Book { seats: Vec<u32> }
    struct HallFirst { hall: u32, seats: Vec<u32> }
    struct HallLast { seats: Vec<u32>, #[serde(default)] hall: u32 }
    struct Skipped { seats: Vec<u32>, #[serde(skip)] cache: u32 }
    struct Id(u32);
    struct Transfer { from: Id, to: Id }
    struct Swapped { to: Id, from: Id }
    enum Tree<T> { Node(Box<Tree<T>>, Box<Tree<T>>, T), Leaf }
    #[serde(deny_unknown_fields)]
    struct Letter<T> { to: Email, body: T }
}

/// Rejects every value that the tracer can make up.
#[derive(PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(try_from = "String")]
struct Email(String);

impl TryFrom<String> for Email {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, &'static str> {
        if text.ends_with("@example.org") { Ok(Self(text)) } else { Err("no address") }
    }
}

#[test]
fn changes_that_give_old_bytes_another_meaning_are_named() {
    assert_eq!(refusal::<Pay<u32>, Pay<i64>>(), "`Pay.cents` was u32, and is i64");
    assert_eq!(refusal::<Pay<u32>, RefundThenPay>(), "the variant `Pay` has moved from position 1 to 2");
    assert_eq!(refusal::<Book, HallFirst>(), "the field `seats` has moved from position 1 to 2");
    assert_eq!(refusal::<Book, HallLast>(), "the field `hall` is new");
    assert_eq!(refusal::<Vec<HallLast>, Vec<Book>>(), "the field `hall` is gone");
    assert_eq!(refusal::<Transfer, Swapped>(), "the field `from` has moved from position 1 to 2");
    assert_eq!(refusal::<u8, u16>(), "it was u8, and is u16");
    assert_eq!(refusal::<f32, f64>(), "it was f32, and is f64");
    assert_eq!(refusal::<u32, Option<u32>>(), "it was u32, and is an enum or an option");
    assert_eq!(refusal::<[u8; 16], [u8; 32]>(), "a field is new");
}

#[test]
fn changes_that_postcard_reads_correctly_are_allowed() {
    let changes = [
        change::<Pay<u32>, PayThenRefund>(),
        change::<Pay<u32>, Renamed>(),
        change::<Pay<u32>, Aliased>(),
        change::<Pay<u32>, Pay<u64>>(),
        change::<Pay<u32>, Pay<Id>>(),
        change::<Book, Skipped>(),
        change::<Transfer, (u32, u32)>(),
        change::<Vec<u32>, BTreeSet<u32>>(),
        change::<HashMap<String, u8>, Vec<(String, u8)>>(),
        change::<Vec<u8>, bytes::Bytes>(),
        change::<String, Email>(),
    ];
    assert_eq!(changes, [const { Ok(Fit::All) }; 11]);
}

#[test]
fn going_back_reads_only_some_values() {
    assert_eq!(change::<PayThenRefund, Pay<u32>>(), Ok(Fit::Some));
    assert_eq!(change::<u64, u32>(), Ok(Fit::Some));
}

#[test]
fn a_change_is_found_behind_recursive_and_validated_types() {
    fn finds<Old: DeserializeOwned, New: DeserializeOwned>() {
        assert_eq!(change::<Old, Old>(), Ok(Fit::All));
        let difference = refusal::<Old, New>();
        assert!(difference.ends_with("was u32, and is i32"), "{difference}");
    }
    finds::<Tree<u32>, Tree<i32>>();
    finds::<Letter<u32>, Letter<i32>>();
    finds::<BTreeMap<HostPort, u32>, BTreeMap<HostPort, i32>>();
    finds::<BTreeMap<uuid::Uuid, u32>, BTreeMap<uuid::Uuid, i32>>();
    finds::<(Duration, std::net::SocketAddr, u32), (Duration, std::net::SocketAddr, i32)>();
    finds::<(Pay<u8>, Pay<Pay<u32>>), (Pay<u8>, Pay<Pay<i32>>)>();
}

#[test]
fn what_the_tracer_cannot_reach_is_not_refused() {
    assert_eq!(change::<BTreeMap<Email, Transfer>, BTreeMap<String, Transfer>>(), Ok(Fit::All));
    assert_eq!(change::<serde_json::Value, serde_json::Value>(), Ok(Fit::All));
}

#[test]
fn a_type_that_contains_itself_twice_without_a_name_is_traced_in_part() {
    #[derive(Deserialize)]
    #[serde(transparent)]
    struct Fork(Option<Box<(Fork, Fork)>>);
    assert_eq!(change::<Fork, Fork>(), Ok(Fit::All));
}

#[test]
fn a_damaged_shape_ends_the_comparison() {
    let within_itself = Shape { root: 0, types: vec![Kind::Struct(vec![(String::new(), 0); 2])] };
    assert!(trace::<u32>().reads(&within_itself).is_err());
    assert_eq!(trace::<u32>().reads(&Shape { root: 7, types: Vec::new() }), Ok(Fit::All));
}
