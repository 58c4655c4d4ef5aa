//! Prints restore points.

use serde_json::{Value, json};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::output::table;
use thalweg_client::proto::RestorePoint;

/// A size with one decimal.
pub fn size_text(bytes: u64) -> String {
    let size = bytes as f64;
    match bytes {
        ..1_000 => format!("{bytes} B"),
        1_000..1_000_000 => format!("{:.1} kB", size / 1e3),
        1_000_000..1_000_000_000 => format!("{:.1} MB", size / 1e6),
        _ => format!("{:.1} GB", size / 1e9),
    }
}

/// An age in the largest unit of which it has at least two.
pub fn age_text(millis: i64) -> String {
    match millis / 1_000 {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ 120..7_200 => format!("{} min", seconds / 60),
        seconds @ 7_200..172_800 => format!("{} h", seconds / 3_600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

/// The point's time with its milliseconds, so that `--time` with this text selects it.
pub fn time_text(point: &RestorePoint) -> String {
    let time = jiff::Timestamp::from_millisecond(point.time_ms);
    time.map_or_else(|_| point.time_ms.to_string(), |time| format!("{time:.3}"))
}

fn state(point: &RestorePoint) -> &'static str {
    match (point.error.is_empty(), point.is_complete) {
        (false, _) => "unreadable",
        (true, true) => "complete",
        (true, false) => "partial",
    }
}

/// One line about a point.
pub fn summary(point: &RestorePoint) -> String {
    let RestorePoint { id, cluster_id, topic_count, .. } = point;
    let (time, size) = (time_text(point), size_text(point.bytes));
    let topics = if *topic_count == 1 { "topic" } else { "topics" };
    format!("point {id} of cluster {cluster_id} at {time}: {}, {topic_count} {topics}, {size}", state(point))
}

/// A table of points, and below it what each one lacks.
pub fn lines(points: &[RestorePoint]) -> Vec<String> {
    let head = ["POINT", "TIME", "STATE", "TOPICS", "SIZE", "CLUSTER"].map(str::to_owned).to_vec();
    let row = |point: &RestorePoint| {
        vec![
            point.id.to_string(),
            time_text(point),
            state(point).to_owned(),
            point.topic_count.to_string(),
            size_text(point.bytes),
            format!("{}{}", point.cluster_id, if point.is_own { " (this one)" } else { "" }),
        ]
    };
    let mut lines = table(&Vec::from_iter([head].into_iter().chain(points.iter().map(row))));
    for point in points {
        let error = (!point.error.is_empty()).then(|| point.error.clone());
        let notes = error.into_iter().chain(missing_lines(point)).chain(gap_lines(point));
        lines.extend(notes.map(|note| format!("point {}: {note}", point.id)));
    }
    lines
}

fn missing_lines(point: &RestorePoint) -> Vec<String> {
    let lines = point.missing.iter().map(|part| format!("lacks {}: {}", part.name, part.reason));
    with_rest(lines.collect(), point.missing_count)
}

/// One line for each range of records that was gone before the point.
pub fn gap_lines(point: &RestorePoint) -> Vec<String> {
    [unsaved_lines(point), loss_lines(point)].concat()
}

fn loss_lines(point: &RestorePoint) -> Vec<String> {
    let lines = point.losses.iter().map(|loss| {
        let last = loss.next_offset - 1;
        format!(
            "{}-{}, offsets {} to {last}: the log has lost them, and point {} has them",
            loss.topic, loss.partition, loss.first_offset, loss.point_id
        )
    });
    with_rest(lines.collect(), point.loss_count)
}

fn unsaved_lines(point: &RestorePoint) -> Vec<String> {
    let lines = point.gaps.iter().map(|gap| {
        let last = gap.next_offset - 1;
        format!(
            "{}-{}, offsets {} to {last}: deleted before a point could save them",
            gap.topic, gap.partition, gap.first_offset
        )
    });
    with_rest(lines.collect(), point.gap_count)
}

fn with_rest(mut lines: Vec<String>, count: u32) -> Vec<String> {
    if count as usize > lines.len() {
        lines.push(format!("and {} more partitions", count as usize - lines.len()));
    }
    lines
}

/// Fails for a partial point, and names what it lacks.
pub fn check_complete(point: &RestorePoint) -> Result<(), CliError> {
    if point.is_complete {
        return Ok(());
    }
    let lacks = missing_lines(point).join("\n  ");
    Err(CliError::failed(format_args!("point {} is partial:\n  {lacks}", point.id)))
}

/// A point as JSON.
pub fn json(point: &RestorePoint) -> Value {
    let missing = point.missing.iter().map(|part| json!({"name": part.name, "reason": part.reason}));
    let gaps = point.gaps.iter().map(|gap| {
        json!({
            "topic": gap.topic,
            "partition": gap.partition,
            "first_offset": gap.first_offset,
            "next_offset": gap.next_offset,
        })
    });
    let losses = point.losses.iter().map(|loss| {
        json!({
            "topic": loss.topic,
            "partition": loss.partition,
            "first_offset": loss.first_offset,
            "next_offset": loss.next_offset,
            "point": loss.point_id,
        })
    });
    json!({
        "id": point.id,
        "cluster_id": point.cluster_id,
        "location": point.location,
        "time_ms": point.time_ms,
        "state": state(point),
        "is_own": point.is_own,
        "topics": point.topic_count,
        "bytes": point.bytes,
        "missing": Value::from_iter(missing),
        "missing_count": point.missing_count,
        "gaps": Value::from_iter(gaps),
        "gap_count": point.gap_count,
        "losses": Value::from_iter(losses),
        "loss_count": point.loss_count,
        "error": (!point.error.is_empty()).then_some(&point.error),
    })
}
