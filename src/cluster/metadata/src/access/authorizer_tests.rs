//! What the authorizer adds to Kafka's rules: implied rights, internal topics, and rights on all names.

use super::tests::image;
use thalweg_types::access::Operation::{AlterConfigs, Describe, DescribeConfigs, Operate, Read, Write};
use thalweg_types::access::{Operation, Resource};
use thalweg_types::internal_topics::INTERNAL_TOPICS;

/// Whether rules for everyone allow this.
fn may(rules: &[&str], operation: Operation, resource: Resource<'_>) -> bool {
    image(rules).decide("user:a", operation, resource).is_allowed()
}

#[test]
fn a_denial_wins_over_each_implied_right() {
    let subject = Resource::subject("t-value");
    let cases = [
        ("allow * read topic literal t", Read, subject, "deny * read subject prefixed t"),
        ("allow * write topic literal t", Read, Resource::subject("t-key"), "deny * all subject literal *"),
        ("allow * write topic literal t", Read, subject, "deny * write topic literal *"),
        ("allow * write subject literal *", Read, subject, "deny * read subject prefixed t"),
        ("allow * read topic literal t", Describe, subject, "deny * describe subject prefixed t"),
        ("allow * delete subject literal *", Describe, subject, "deny * describe subject prefixed t"),
        (
            "allow * read subject literal *",
            DescribeConfigs,
            subject,
            "deny * describe-configs subject literal *",
        ),
        (
            "allow * read group literal g",
            DescribeConfigs,
            Resource::group("g"),
            "deny * describe-configs group literal g",
        ),
        ("allow * operate cluster literal -", Operate, Resource::topic("t"), "deny * alter topic literal t"),
    ];
    for (allow, operation, resource, deny) in cases {
        assert!(may(&[allow], operation, resource), "{allow}");
        assert!(!may(&[allow, deny], operation, resource), "{deny}");
    }
    assert!(!may(&["allow * all topic literal t"], Write, subject));
    assert!(!may(&["allow * all topic literal t"], Operate, Resource::topic("t")));
    assert!(may(&["allow * operate cluster literal -"], Operate, Resource::topic("__schemas")));
    assert!(!may(&["allow * all topic literal t"], Read, Resource::subject("t")));
}

#[test]
fn no_wildcard_opens_an_internal_topic() {
    for topic in INTERNAL_TOPICS {
        let prefixed = format!("allow * all topic prefixed {}", topic.name);
        for operation in Operation::EACH {
            let is_allowed =
                may(&["allow * all topic literal *", &prefixed], operation, Resource::topic(topic.name));
            assert_eq!(is_allowed, [Describe, DescribeConfigs].contains(&operation), "{operation}");
        }
    }
}

#[test]
fn its_name_opens_an_internal_topic_unless_a_part_of_its_content_is_denied() {
    let schemas = Resource::topic("__schemas");
    let named = "allow * all topic literal __schemas";
    assert!(may(&[named, "deny * write subject prefixed pay"], Read, schemas));
    assert!(!may(&[named, "deny * read subject prefixed pay"], Read, schemas));
    assert!(!may(&[named, "deny * read topic prefixed _"], Read, schemas));

    let delayed = Resource::topic("__delayed");
    assert!(!may(&["allow * all topic literal __delayed"], Read, delayed));
    assert!(may(&["allow * all topic literal __delayed"], AlterConfigs, delayed));
}

#[test]
fn a_right_on_all_names_needs_a_wildcard_without_an_exception() {
    let wildcard = "allow * write subject literal *";
    assert!(may(&[wildcard, "deny * delete subject literal x"], Read, Resource::ALL_SUBJECTS));
    assert!(!may(&[wildcard, "deny * read subject literal x"], Read, Resource::ALL_SUBJECTS));
    assert!(!may(&["allow * write subject prefixed *"], Write, Resource::ALL_SUBJECTS));
}
