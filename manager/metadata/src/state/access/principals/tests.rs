//! `broker/tests/system/secured` compares more rules and subjects with Kafka's own mapper.

use proptest::prelude::*;

use super::*;

const SHORTEN: &str = "RULE:^CN=(.*?),OU=services.*$/$1/";

fn rules(text: &str) -> PrincipalRules {
    text.parse().unwrap()
}

#[test]
fn the_first_rule_that_matches_the_whole_subject_gives_the_name() {
    let both = format!("{SHORTEN}L, RULE:^CN=(.*?),O=(.*)$/$1@$2/U,\n DEFAULT");

    for (text, subject, expected) in [
        ("", "CN=Ann,O=lab", Some("common")),
        ("DEFAULT", "CN=Ann,O=lab", Some("CN=Ann,O=lab")),
        (&both, "CN=Ann,OU=services,O=lab", Some("ann")),
        (&both, "CN=Jörg,O=lab", Some("JÖRG@LAB")),
        (&both, "O=lab", Some("O=lab")),
        (SHORTEN, "CN=Ann,O=lab", None),
        ("DEFAULT,RULE:CN=(.*)/$1/", "CN=a", Some("CN=a")),
        (r"RULE:CN=([\w-.]+)\/(\d)/$2\/$1$3/", "CN=a-b/7", Some("7/a-b$3")),
        (r"RULE:CN=(\w+)/$1/", "CN=Jörg", None),
        ("RULE:(?i)cn=(?<name>.{1,2})/${name}0/L", "CN=Ä", Some("ä0")),
        ("RULE:.*/all/", "CN=a", Some("allall")),
        ("RULE:^CN=.*$//", "CN=a", None),
    ] {
        let user = rules(text).user(subject, Some("common")).ok();
        assert_eq!(user.as_ref().map(UserName::as_str), expected, "{text} for {subject}");
    }
}

#[test]
fn a_long_subject_is_a_name_and_each_missing_name_has_its_cause() {
    let subject = |bytes: usize| format!("CN={}", "a".repeat(bytes - 3));

    assert_eq!(rules("DEFAULT").user(&subject(1024), None).unwrap().as_str(), subject(1024));
    assert_eq!(rules("DEFAULT").user(&subject(1025), None), Err(NoUser::TooLong(1025)));
    assert_eq!(rules("").user("O=lab", None), Err(NoUser::NoCommonName));
    assert_eq!(rules(SHORTEN).user("CN=ann", Some("ann")), Err(NoUser::NoRule));
    assert_eq!(rules("").user("CN=*", Some("*")), Err(NoUser::Invalid("*".to_owned())));
}

#[test]
fn a_pattern_matches_what_it_matches_in_java() {
    const KELVIN_SIGN: &str = "\u{212a}";

    for (pattern, matching, other) in [
        ("(?i)k", "K", KELVIN_SIGN),
        ("(?i)[a-z]+", "aZ", "ſ"),
        (r"(?i)\w", "K", KELVIN_SIGN),
        ("(?i)[^k]", KELVIN_SIGN, "K"),
        ("(?iu)jörg", "JÖRG", "JORG"),
        ("(?iu)i[^,]", "İa", "i,"),
        ("(?i)j(?-i:ö)rg", "JöRG", "JÖRG"),
        ("((?i)a|b)c", "Bc", "BC"),
        ("a.", "aä", "a\u{2028}"),
        ("(?s)a.", "a\u{2028}", "a"),
        ("[a-z&&[^x]]", "a", "x"),
        ("[]a-]+", "]-a", "b"),
        (r"[\w-.]{2,3}?", "a-.", "a"),
        (r"\Qa.\E+\x41\u00e4\p{Lu}\b", "a..AäB", "a.a.AäB"),
    ] {
        let rules = rules(&format!("RULE:^{pattern}$/user/"));

        assert_eq!(rules.difference(), None, "{pattern}");
        assert!(rules.user(matching, None).is_ok(), "{pattern} for {matching}");
        assert_eq!(rules.user(other, None), Err(NoUser::NoRule), "{pattern} for {other}");
    }
}

#[test]
fn a_pattern_that_java_reads_differently_is_reported_with_the_cause() {
    for (pattern, cause) in [
        ("(?i)jörg", "(?i) does not apply to ö"),
        (r"(?i)[a-\xff]", "(?i) does not apply to"),
        (r"(?i)\p{Lu}", r"\p{Lower}"),
        ("(?iu)[a-z]", "letters in a class"),
        (r"(?U)\w+", "flag (?U)"),
        ("(?x)[a b]", "flag (?x)"),
        ("(?m)^a", "flag (?m)"),
        (".*+a", "possessive"),
        ("a?+", "possessive"),
        ("a{1,2}+", "possessive"),
        ("a{1, 2}", "only digits"),
        ("(.*)+", "can be empty"),
        ("(a|)*", "can be empty"),
        ("[[:alpha:]]", "[:alpha:]"),
        ("[a-z--x]", "-- is not supported"),
        ("[+--]", "-- is not supported"),
        ("[a~~b]", "~~ is not supported"),
        ("[a&&]", "nested class"),
        (r"\v", r"escape \v"),
        (r"\p{Cntrl}", r"escape \p{Cntrl}"),
    ] {
        let why = rules(&format!("RULE:a/b/,RULE:{pattern}/user/")).difference().unwrap_or_default();
        assert!(why.starts_with("rule 2 may match") && why.contains(cause), "{pattern}: {why}");
    }
}

#[test]
fn an_invalid_rule_is_refused_with_its_number_and_the_cause() {
    for (text, expected) in [
        ("default", "rule 1 is invalid: it is not DEFAULT"),
        ("DEFAULT,RULE:a/b", "rule 2 is invalid: a slash is missing"),
        ("RULE:a/b/L/", "\"L/\" follows its last slash"),
        ("RULE:(?=a)/b/", "look-around"),
        ("RULE:a)|(b/c/", "unopened group"),
        ("RULE:a/$1/", "refers to no group"),
        ("RULE:(a{1000}){1000}/a/", "size limit"),
        (&"DEFAULT,".repeat(101), "the limit is 100 rules"),
    ] {
        let error = text.parse::<PrincipalRules>().unwrap_err().to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn a_subject_that_no_certificate_can_get_as_its_name_is_found() {
    let with_default = format!("{SHORTEN},DEFAULT");

    for (text, name, expected) in [
        ("", "ann", None),
        ("", "a=b", None),
        ("", "CN=ann", Some(Mismatch::CommonName)),
        ("DEFAULT", r"CN=a\, b+UID=7,1.2.840.113549.1.9.1=#160161", None),
        ("DEFAULT", "CN=ann, O=lab", Some(Mismatch::Spelling)),
        ("DEFAULT", "cn=ann", Some(Mismatch::Spelling)),
        ("DEFAULT", "EMAILADDRESS=a@example.com,CN=ann", Some(Mismatch::Spelling)),
        (SHORTEN, "CN=ann,O=lab", Some(Mismatch::NoRule)),
        (&with_default, "CN=ann,O=lab", None),
        (&with_default, "CN=ann,OU=services", Some(Mismatch::MappedTo("ann".to_owned()))),
        ("RULE:^(CN=[^,]*),.*$/$1/", "CN=ann", None),
        ("RULE:^CN=(.*?),.*$/CN=$1/", "CN=ann", None),
        ("RULE:^(.*)$/$1/L", "cn=ann", None),
        ("RULE:^(.*)$/$1/L", "CN=ann", Some(Mismatch::MappedTo("cn=ann".to_owned()))),
    ] {
        assert_eq!(rules(text).mismatch(name), expected, "{text} for {name}");
    }
}

proptest! {
    #[test]
    fn no_rule_and_no_subject_cause_a_panic(
        text in r"RULE:[aé.*()\\$|w?i\[\]{}px-]{0,8}/[aé\\$01{}]{0,4}/[L,]?",
        subject in r"(CN=)?[aé\\,=]{0,5}",
    ) {
        if let Ok(rules) = text.parse::<PrincipalRules>() {
            let _ = rules.user(&subject, None);
            rules.mismatch(&subject);
        }
    }
}
