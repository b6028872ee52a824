//! JSON request bodies, with errors that name the field, line and column.

use serde::Deserialize;

use crate::problem::Problem;

/// Largest body of a request, except the upload of a bundle.
pub const BODY_BYTES_MAX: usize = 1 << 20;

/// Decodes JSON, ignoring a leading byte order mark.
///
/// # Errors
/// 400 with the field, the line and the column.
pub fn from_json<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, Problem> {
    let bytes = crate::text::bytes_without_bom(bytes);
    // Tracking the field path costs more than parsing, so only invalid input is parsed again with it.
    if let Ok(Ok(value)) = str::from_utf8(bytes).map(serde_json::from_str) {
        return Ok(value);
    }
    let mut decoder = serde_json::Deserializer::from_slice(bytes);
    let decoded = serde_path_to_error::deserialize(&mut decoder);
    let value = decoded.map_err(|error| {
        let field = error.path().to_string();
        to_problem(error.inner(), Some(field).filter(|field| field != "."))
    })?;
    decoder.end().map_err(|error| to_problem(&error, None))?;
    Ok(value)
}

fn to_problem(error: &serde_json::Error, field: Option<String>) -> Problem {
    let (code, title) = if error.is_data() {
        ("bad-request", "invalid request body")
    } else {
        ("bad-json", "the body is not JSON")
    };
    let mut problem = Problem::bad(code, title, error.to_string());
    problem.location.field = field;
    problem.location.line = Some(error.line());
    problem.location.column = Some(error.column());
    problem
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde_json::value::RawValue;

    use super::*;

    #[derive(Deserialize, Debug)]
    #[serde(deny_unknown_fields)]
    struct Outer {
        requests: Vec<Inner>,
    }

    #[derive(Deserialize, Debug)]
    #[serde(deny_unknown_fields)]
    struct Inner {
        seed: u64,
        context: BTreeMap<String, Box<RawValue>>,
    }

    #[test]
    fn byte_order_mark_is_ignored() {
        let marked = "\u{feff}{\"requests\": []}";
        assert!(from_json::<Outer>(marked.as_bytes()).unwrap().requests.is_empty());
    }

    #[test]
    fn numbers_keep_their_text() {
        let outer: Outer =
            from_json(br#"{"requests":[{"seed":7,"context":{"a":1.250000,"b":"x"}}]}"#).unwrap();
        assert_eq!(outer.requests[0].seed, 7);
        assert_eq!(outer.requests[0].context["a"].get(), "1.250000");
        assert_eq!(outer.requests[0].context["b"].get(), "\"x\"");
    }

    #[test]
    fn errors_name_field_line_and_column() {
        let problem = from_json::<Outer>(b"{\"requests\":[\n{\"seed\":-7}]}").unwrap_err();
        assert_eq!(problem.location.field.as_deref(), Some("requests[0].seed"));
        assert_eq!((problem.location.line, problem.code.as_str()), (Some(2), "bad-request"));
        let problem = from_json::<Outer>(b"{\"requests\": [").unwrap_err();
        assert_eq!((problem.location.line, problem.code.as_str()), (Some(1), "bad-json"));
        assert!(from_json::<Outer>(b"{\"requests\":[]} x").is_err());
        let nested = [b"{\"requests\":".as_slice(), &[b'['; 5_000]].concat();
        assert!(from_json::<Outer>(&nested).is_err());
    }
}
