//! Registers, imports, reads and deletes schemas, and writes records that a topic validates.

use super::api::{Api, call};
use crate::checker::Value;
use crate::run_state::{Phase, RunState};
use std::rc::Rc;
use std::time::Duration;
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;
use tokio::time::sleep;

/// The topic with validation.
pub const TYPED: &str = "typed";
/// Its subject comes first.
const SUBJECTS: [&str; 3] = ["typed-value", "one", "other"];
const PAUSE: Duration = Duration::from_millis(500);
/// How many ids an import reserves above the highest known one.
const RESERVED_IDS: i32 = 1_000;

/// Creates the registry and the topic. Retries until both exist.
pub async fn create(run_state: &RunState, bootstrap: &[String]) {
    let api = Api::new(bootstrap, 0);
    while register(run_state, &api, SUBJECTS[0]).await.is_err() {
        sleep(PAUSE).await;
    }
    let topic = v1::NewTopic {
        name: TYPED.to_owned(),
        configs: [("value.schema.validation".to_owned(), "full".to_owned())].into(),
        ..Default::default()
    };
    while run_state.phase() == Phase::Setup {
        match call!(
            api,
            admin
                .create_topics(v1::CreateTopicsRequest { topics: vec![topic.clone()], ..Default::default() })
        ) {
            Err(error) if error.code != ErrorCode::TopicAlreadyExists => sleep(PAUSE).await,
            _ => return,
        }
    }
}

/// Works until the run must finish. Each step goes to the next broker.
pub async fn work(run_state: Rc<RunState>, bootstrap: Vec<String>, index: usize) {
    let (mut dice, api) = (run_state.dice(), Api::new(&bootstrap, index));
    run_state.reached(Phase::Faults).await;
    while run_state.phase() < Phase::Finish {
        sleep(dice.time(PAUSE, 8 * PAUSE)).await;
        let subject = *dice.pick(&SUBJECTS);
        if let Ok((version, schema)) = register(&run_state, &api, subject).await {
            api.turn();
            let _ = read(&run_state, &api, (version.id, schema)).await;
            if subject == SUBJECTS[0] {
                write(&run_state, &api, (version.id, schema), dice.chance(60)).await;
            }
            if dice.chance(50) {
                api.turn();
                run_state.schemas.borrow_mut().deleted.insert(schema);
                for permanent in [false, true].into_iter().take(dice.between(1, 3) as usize) {
                    let (subject, version) = (subject.to_owned(), Some(version.version));
                    let _ = call!(
                        api,
                        schemas.delete_schema_versions(v1::DeleteSchemaVersionsRequest {
                            subject,
                            version,
                            permanent
                        })
                    );
                }
            }
        }
        if dice.chance(15) {
            let _ = import(&run_state, &api).await;
        }
        let earlier = *dice.pick(&run_state.schemas.borrow().named);
        let _ = read(&run_state, &api, earlier).await;
    }
}

/// Reads all schemas that were not deleted, and registers one more. Retries until that succeeds.
pub async fn drain(run_state: &RunState, bootstrap: &[String]) {
    let api = Api::new(bootstrap, 0);
    while register(run_state, &api, SUBJECTS[1]).await.is_err() {
        sleep(PAUSE).await;
    }
    let all = std::collections::BTreeSet::from_iter(run_state.schemas.borrow().named.iter().copied());
    for named in all {
        api.turn();
        while read(run_state, &api, named).await.is_err() {
            sleep(PAUSE).await;
        }
    }
}

/// A schema that was never sent before, and its value. All are compatible.
fn new_schema(run_state: &RunState) -> (v1::Schema, Value) {
    let value = run_state.value();
    (v1::Schema { text: format!(r#"{{"type":"string","value":{}}}"#, value.0), ..Default::default() }, value)
}

/// The value that [`new_schema`] has given to a schema.
pub(super) fn value_of(schema: &v1::Schema) -> Value {
    let text: serde_json::Value = serde_json::from_str(&schema.text).unwrap_or_default();
    Value(text["value"].as_u64().unwrap_or(u64::MAX))
}

/// Reserves ids, and then imports a new schema with one of them through another broker.
async fn import(run_state: &RunState, api: &Api) -> Result<(), ApiError> {
    let highest_id = {
        let mut history = run_state.schemas.borrow_mut();
        let known = history.named.iter().map(|(id, _)| *id).fold(history.highest_requested, i32::max);
        history.highest_requested = known + RESERVED_IDS;
        history.highest_requested
    };
    call!(api, schemas.import_schemas(v1::ImportSchemasRequest { highest_id, ..Default::default() }))?;
    let highest_reserved = highest_id.max(run_state.schemas.borrow().highest_reserved);
    run_state.schemas.borrow_mut().highest_reserved = highest_reserved;
    api.turn();

    let (schema, value) = new_schema(run_state);
    let id = highest_id - RESERVED_IDS / 2;
    let subject = format!("imported-{id}");
    let version = v1::SchemaVersion { subject, version: 1, id, schema: Some(schema), ..Default::default() };
    let request = v1::ImportSchemasRequest { versions: vec![version], ..Default::default() };
    if call!(api, schemas.import_schemas(request))?.versions[0].problem.is_empty() {
        run_state.schemas.borrow_mut().named.push((id, value));
    }
    Ok(())
}

/// Registers a new schema.
async fn register(
    run_state: &RunState,
    api: &Api,
    subject: &str,
) -> Result<(v1::SchemaVersion, Value), ApiError> {
    let (schema, value) = new_schema(run_state);
    let reserved = run_state.schemas.borrow().highest_reserved;
    let request =
        v1::RegisterSchemaRequest { subject: subject.to_owned(), schema: Some(schema), ..Default::default() };
    let version = call!(api, schemas.register_schema(request))?.version.expect("the answer has a version");
    run_state.schemas.borrow_mut().named.push((version.id, value));
    run_state.schemas.borrow_mut().new_ids.push((version.id, reserved));
    Ok((version, value))
}

/// Reads a schema whose id was answered before.
async fn read(run_state: &RunState, api: &Api, (id, schema): (i32, Value)) -> Result<(), ApiError> {
    let answer = call!(api, schemas.get_schema(v1::GetSchemaRequest { id, ..Default::default() }));
    let mut history = run_state.schemas.borrow_mut();
    match answer {
        Ok(found) => {
            history.named.push((id, value_of(&found.schema.unwrap_or_default())));
        }
        Err(error) if error.code != ErrorCode::UnknownSchema => return Err(error),
        Err(_) if history.deleted.contains(&schema) => {}
        Err(_) => history.missed.push((id, schema)),
    }
    Ok(())
}

/// Writes a string of one byte, or one that is cut off.
async fn write(run_state: &RunState, api: &Api, (id, schema): (i32, Value), is_valid: bool) {
    let value = [&[0][..], &id.to_be_bytes(), if is_valid { b"\x02a" } else { b"\x02" }].concat();
    let records = vec![v1::Record { value: Some(value.into()), ..Default::default() }];
    let payload = Some(v1::produce_request::Payload::Records(v1::RecordSet { records }));
    let is_accepted = match call!(
        api,
        producer.produce(v1::ProduceRequest { topic: TYPED.to_owned(), payload, ..Default::default() })
    ) {
        // A topic that is restored from its data alone has no settings.
        Ok(_) if run_state.sets_aside.get() => return,
        Ok(_) => true,
        Err(error) if error.code == ErrorCode::InvalidRecord => false,
        Err(_) => return,
    };
    run_state.schemas.borrow_mut().validated.push((schema, is_valid, is_accepted));
}
