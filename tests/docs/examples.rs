//! Checks that the guides quote the examples that `tools/check-examples` runs.

use super::REPOSITORY;

#[test]
fn the_guide_of_delays_has_the_text_of_its_examples() {
    let guide = &REPOSITORY.entries["docs/guides/delays-and-conditions.md"];
    for example in ["examples/python/reminder.py", "examples/python/account.py"] {
        assert!(guide.contains(&format!("```python\n{}```", REPOSITORY.entries[example])), "{example}");
    }
}

#[test]
fn the_guide_of_java_has_the_text_of_its_examples() {
    let guide = &REPOSITORY.entries["docs/guides/java.md"];
    for name in ["Produce", "Consume", "Work", "UseSchema", "ExactlyOnce", "Connect", "Shutdown"] {
        let example = &REPOSITORY.entries[format!("examples/java/src/main/java/{name}.java").as_str()];
        assert!(guide.contains(&format!("```java\n{example}```")), "{name}");
    }
}
