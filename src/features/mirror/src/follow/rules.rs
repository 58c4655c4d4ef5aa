//! Follows the source's access rules.

use super::Link;
use crate::problem::{Findings, Problem};
use crate::source::View;
use std::collections::BTreeSet;
use thalweg_kafka::source::{self as wire, Code};
use thalweg_metadata::mirror::MirrorChange;
use thalweg_types::access::MAX_ACCESS_CHANGES;

/// Adds the source's rules, and removes those that the mirror has added and the source no longer has.
pub async fn copy(link: Link<'_>, view: &View) -> Result<Findings, Problem> {
    let acls = match link.source.call(&view.address, &wire::describe_acls()).await? {
        Err(Code::SECURITY_DISABLED) => return Err(Problem::permanent("the source has no access control")),
        acls => acls?,
    };
    let mut findings = Findings::default();
    let mut wanted = BTreeSet::new();
    for acl in acls {
        match acl.rule {
            Ok(rule) => _ = wanted.insert(rule),
            Err(why) if acl.is_denial => findings.problems.push(Problem::permanent(format!(
                "no access rule that allows is copied, because one that denies cannot be: {why}"
            ))),
            Err(why) => findings.notes.push(format!("an access rule is not copied: {why}")),
        }
    }
    // Without a denial, the other rules would allow more here than at the source.
    if !findings.problems.is_empty() {
        wanted.retain(|rule| rule.deny);
    }
    let image = link.image();
    let Some(mirror) = image.mirrors().get(link.name) else { return Ok(findings) };
    let added = wanted.iter().filter(|rule| !image.access().rules().contains(rule)).map(|rule| (true, rule));
    let removed = mirror.rules.difference(&wanted).map(|rule| (false, rule));
    // Changes that take rights away come first.
    let mut changes = Vec::from_iter(added.chain(removed));
    changes.sort_by_key(|(is_added, rule)| *is_added != rule.deny);
    for some in changes.chunks(MAX_ACCESS_CHANGES) {
        let rules = |adds| {
            some.iter().filter(|(is_added, _)| *is_added == adds).map(|(_, rule)| (*rule).clone()).collect()
        };
        link.mirrors
            .change(link.name, MirrorChange::Rules { added: rules(true), removed: rules(false) })
            .await?;
    }
    Ok(findings)
}
