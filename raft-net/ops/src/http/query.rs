//! The syntax of the parameters after the `?` of a URL. Each API checks the names and values itself.

use hyper::Uri;
use percent_encoding::percent_decode_str;

/// The names and values in their order, still encoded. A name without `=` has an empty value.
pub fn pairs(uri: &Uri) -> impl Iterator<Item = (&str, &str)> {
    let pairs = uri.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty());
    pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")))
}

/// The bytes of a name or a value. `+` stands for a space.
pub fn decode(text: &str) -> Vec<u8> {
    percent_decode_str(&text.replace('+', " ")).collect()
}
