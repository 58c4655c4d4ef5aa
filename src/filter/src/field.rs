//! Finds a field in JSON.

use thalweg_json::walk;

/// The most objects and arrays around a field. Each level reads its text once more.
const MAX_DEPTH: usize = 32;

/// Whether `test` holds for the JSON of a field with this path. A number in the path selects an element of an array.
/// Without one, any element counts. Data that is no JSON has no fields.
pub(crate) fn any(data: &[u8], names: &[String], test: &dyn Fn(&str) -> bool) -> bool {
    let json = str::from_utf8(data).unwrap_or_default();
    within(json.trim_start_matches('\u{feff}').trim_start(), names, test, 0)
}

fn within(json: &str, names: &[String], test: &dyn Fn(&str) -> bool, depth: usize) -> bool {
    let mut is_found = false;
    let mut visit = |part, names| is_found = is_found || within(part, names, test, depth + 1);
    let walked = match (json.as_bytes().first(), names) {
        _ if depth > MAX_DEPTH => return false,
        (_, []) => return test(json),
        (Some(b'['), _) => {
            let (wanted, mut index) = (names.first().and_then(|name| name.parse::<usize>().ok()), 0);
            walk::elements(json, |element| {
                match wanted {
                    None => visit(element, names),
                    Some(wanted) if wanted == index => visit(element, &names[1..]),
                    Some(_) => {}
                }
                index += 1;
                Ok(())
            })
        }
        (Some(b'{'), [wanted, rest @ ..]) => walk::fields(json, |name, value| {
            if name == wanted {
                visit(value, rest);
            }
            Ok(())
        }),
        _ => return false,
    };
    is_found && walked.is_ok()
}
