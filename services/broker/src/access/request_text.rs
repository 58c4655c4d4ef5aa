//! Describes a request for the audit log: without secrets, and with a limited length.

use std::any::Any;
use std::fmt::{self, Write};
use thalweg_core::access::AccessRule;
use thalweg_proto::{access, v1};

/// The longest description, in bytes. It has room for about 200 rules.
const MAX_BYTES: usize = 16 << 10;
/// The longest description of a request that was refused.
const MAX_SHORT_BYTES: usize = 1 << 10;
/// A list of more rules than this begins with their number, because it may be cut.
const MANY_RULES: usize = 20;
/// The end of a description that was too long.
const CUT: &str = " (cut)";

/// A request that can be described.
pub trait AnyRequest: Any + fmt::Debug {}
impl<T: Any + fmt::Debug> AnyRequest for T {}

/// Describes a request. Most are described by their debug output, which never contains a password.
pub fn describe(request: &dyn AnyRequest) -> String {
    LimitedText::build(MAX_BYTES, |text| write_request(text, request))
}

/// Shortens the description of a request that was refused.
pub fn shorten(description: &str) -> String {
    LimitedText::build(MAX_SHORT_BYTES, |text| text.write_str(description))
}

fn write_request(text: &mut LimitedText, request: &dyn AnyRequest) -> fmt::Result {
    let any: &dyn Any = request;
    if let Some(v1::AddAccessRulesRequest { rules }) = any.downcast_ref() {
        write_rules(text, rules)
    } else if let Some(v1::RemoveAccessRulesRequest { rules }) = any.downcast_ref() {
        write_rules(text, rules)
    } else if let Some(v1::CreateUserRequest { principal, scram, .. }) = any.downcast_ref() {
        write!(text, "user {principal:?}{}", if *scram { " with SCRAM" } else { "" })
    } else if let Some(v1::SetPasswordRequest { principal, scram, .. }) = any.downcast_ref() {
        write!(text, "user {principal:?}{}", if *scram == Some(true) { " with SCRAM" } else { "" })
    } else if let Some(v1::RegisterSchemaRequest { subject, id, version, .. }) = any.downcast_ref() {
        write!(text, "subject {subject:?}, id {id:?}, version {version:?}")
    } else if let Some(v1::DeleteTokenRequest { id }) = any.downcast_ref() {
        // People sometimes pass the whole token in place of its id.
        match access::token_id(id) {
            Ok(_) => write!(text, "token {id}"),
            Err(_) => text.write_str("an invalid token id"),
        }
    } else {
        write!(text, "{request:?}")
    }
}

fn write_rules(text: &mut LimitedText, rules: &[v1::AccessRule]) -> fmt::Result {
    if rules.len() > MANY_RULES {
        write!(text, "{} rules: ", rules.len())?;
    }
    for (index, rule) in rules.iter().enumerate() {
        text.write_str(if index == 0 { "" } else { ", " })?;
        match AccessRule::try_from(rule.clone()) {
            Ok(rule) => write!(text, "{rule}")?,
            Err(_) => write!(text, "{rule:?}")?,
        }
    }
    Ok(())
}

/// Text of a limited length. Further writes fail, which stops the formatting.
struct LimitedText {
    text: String,
    max_bytes: usize,
}

impl LimitedText {
    /// Returns what `write` writes, with a mark at the end if that was cut.
    fn build(max_bytes: usize, write: impl FnOnce(&mut LimitedText) -> fmt::Result) -> String {
        let mut limited = LimitedText { text: String::new(), max_bytes };
        if write(&mut limited).is_err() {
            limited.text.push_str(CUT);
        }
        limited.text
    }
}

impl Write for LimitedText {
    fn write_str(&mut self, more: &str) -> fmt::Result {
        let mut fits = more.len().min(self.max_bytes - self.text.len());
        while !more.is_char_boundary(fits) {
            fits -= 1;
        }
        self.text.push_str(&more[..fits]);
        if fits == more.len() { Ok(()) } else { Err(fmt::Error) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_left_out() {
        let (principal, password) = ("user:alice".to_owned(), "hunter22".to_owned());
        let create =
            v1::CreateUserRequest { principal: principal.clone(), password: password.clone(), scram: false };
        assert_eq!(describe(&create), "user \"user:alice\"");
        assert_eq!(
            describe(&v1::SetPasswordRequest { principal, password, scram: None }),
            "user \"user:alice\""
        );
        assert_eq!(describe(&v1::DeleteTokenRequest { id: "a.secret".to_owned() }), "an invalid token id");
    }

    #[test]
    fn a_long_request_is_cut_between_two_characters() {
        for start in ["", "x"] {
            let names = vec![format!("{start}{}", "ä".repeat(MAX_BYTES))];
            let text = describe(&v1::DeleteTopicsRequest { names, ..Default::default() });
            assert!(text.ends_with("ää (cut)"), "{text}");
            assert!((MAX_BYTES - 1..=MAX_BYTES).contains(&(text.len() - CUT.len())));
            assert!(shorten(&text).len() <= MAX_SHORT_BYTES + CUT.len());
        }
    }
}
