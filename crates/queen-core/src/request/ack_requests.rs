//! Reads several requests with acknowledgments from one JSON array.

use super::acks::{self, AckItem};
use crate::limits;
use crate::payload::{PayloadError, raw};

/// One request with acknowledgments.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AckRequest {
    /// Name of the consumer group, which was not checked yet, or `None` for `__QUEUE_MODE__`, the group of consumers
    /// that do not name a group.
    pub consumer_group: Option<String>,
    /// The acknowledgments of the request.
    pub items: Vec<AckItem>,
}

const KEYS: [&str; 2] = ["consumerGroup", "acknowledgments"];

/// Reads a JSON array of objects with the keys `consumerGroup` and `acknowledgments` (see
/// [`parse_acks`](acks::parse_acks)). `consumerGroup` and `acknowledgments` are optional, and other keys are ignored.
/// Returns [`PayloadError`] if the text is not a valid array of requests. If a request is invalid, the error is
/// [`PayloadError::Request`] with the index of the request.
pub fn parse_ack_requests(json: &str) -> Result<Vec<AckRequest>, PayloadError> {
    let mut total = 0;
    raw::list(json, "requests", &KEYS, |index, fields| {
        let request =
            request(index, fields).map_err(|problem| PayloadError::Request { index, problem: Box::new(problem) })?;
        total += request.items.len();
        limits::check_element_count("acknowledgments", total)?;
        Ok(request)
    })
}

fn request(index: usize, [group, acknowledgments]: [Option<&str>; 2]) -> Result<AckRequest, PayloadError> {
    let consumer_group = match raw::not_null(group) {
        Some(raw) => {
            let problem = "consumerGroup must be a string";
            let name = raw::text(raw).ok_or(PayloadError::Item { what: "ack", index, problem })?;
            Some(name.into_owned()).filter(|name| !name.is_empty())
        }
        None => None,
    };
    let items = raw::not_null(acknowledgments).map_or(Ok(Vec::new()), acks::parse_acks)?;
    Ok(AckRequest { consumer_group, items })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ErrorKind;

    #[test]
    fn requests_keep_their_order_and_groups() {
        let json = r#"[{"consumerGroup":"g","acknowledgments":[{"transactionId":"a"},{"transactionId":"b"}]},
                       {"consumerGroup":"","acknowledgments":[]},{"consumerGroup":null},{"acknowledgments":null,"x":1}]"#;
        let requests = parse_ack_requests(json).unwrap();
        let shown: Vec<_> = requests.iter().map(|r| (r.consumer_group.as_deref(), r.items.len())).collect();
        assert_eq!(shown, [(Some("g"), 2), (None, 0), (None, 0), (None, 0)]);
        assert_eq!(parse_ack_requests("[]"), Ok(vec![]));
    }

    #[test]
    fn errors_name_the_request_and_do_not_quote_it() {
        for bad in [
            r#"{"consumerGroup":5}"#,
            r#"{"acknowledgments":{}}"#,
            r#"{"acknowledgments":"secret"}"#,
            r#"{"acknowledgments":[{"transactionId":5}]}"#,
            r#"{"acknowledgments":["secret"]}"#,
        ] {
            let error = parse_ack_requests(&format!("[{{}},{bad}]")).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidItems, "{bad}");
            assert!(error.to_string().starts_with("request 1: "), "{error}");
            assert!(!error.to_string().contains("secret"), "{error}");
        }
        for bad in ["", "{}", "[1]", "[{}] x"] {
            assert_eq!(parse_ack_requests(bad).unwrap_err().kind(), ErrorKind::InvalidItems, "{bad}");
        }
    }
}
