//! Splits a batch into requests that AWS accepts, and turns their responses into one outcome per
//! message.
//!
//! An *entry* is one message of a batch request. A *receipt* is AWS's confirmation of one entry.

use outboxd_plugin::{Failure, Outcomes, cancel, retry};

use crate::outgoing::Outgoing;
use crate::refusal::{Cause, Refusal};
use crate::target::Target;

/// The most messages in one request to SQS or SNS.
const ENTRIES_MAX: usize = 10;
/// The largest request that SNS accepts, counting bodies and attributes. SQS accepts a larger one
/// only if the queue allows it.
const REQUEST_BYTES_MAX: usize = 256 << 10;
/// The most requests planned for one batch. The default of `limits.requests` is 32, which leaves
/// room to resend the messages of a rejected request one by one.
const REQUESTS_MAX: usize = 20;

/// A message that is ready to send, and the queue or topic that it goes to.
pub struct Entry<'a> {
    pub target: Target,
    pub message: Outgoing<'a>,
}

/// The result for each entry of a request, unless AWS rejected the whole request.
pub type Receipts = Result<Vec<Result<(), Refusal>>, Refusal>;

/// Sends the valid entries, and returns an outcome for each entry. `send` makes one request, and
/// fails if there is no response.
///
/// The error is always a cancel, which makes the host split the batch and deliver the parts again.
/// To avoid duplicates, it is only returned before any message has been sent.
pub fn deliver<'a>(
    entries: &[Result<Entry<'a>, Failure>],
    mut send: impl FnMut(&[&Entry<'a>]) -> Result<Receipts, Failure>,
) -> Result<Outcomes, Failure> {
    let mut requests = split_into_requests(entries);
    if requests.len() > REQUESTS_MAX {
        return Err(cancel("the batch needs too many requests"));
    }
    let mut outcomes: Outcomes =
        entries.iter().map(|entry| entry.as_ref().map(|_| ()).map_err(Clone::clone)).collect();
    // After one request got no response, the remaining ones fail without being sent. They would
    // only wait for their timeouts.
    let mut no_response: Option<Failure> = None;
    let mut is_first_request = true;
    requests.reverse();
    while let Some((positions, entries)) = requests.pop() {
        let response = match &no_response {
            Some(failure) => Err(failure.clone()),
            None => send(&entries),
        };
        let results = match response {
            Ok(Ok(receipts)) => {
                receipts.iter().map(|receipt| receipt.as_ref().map_err(failure).copied()).collect()
            }
            // One message may have spoiled the whole request. Let the host split the batch if
            // nothing has been sent yet. Otherwise, resend these messages one by one.
            Ok(Err(refusal))
                if entries.len() > 1
                    && matches!(refusal.cause, Cause::Message | Cause::Parameter) =>
            {
                if is_first_request {
                    return Err(cancel(refusal.reason));
                }
                requests.extend(
                    positions
                        .into_iter()
                        .zip(entries)
                        .rev()
                        .map(|(at, entry)| (vec![at], vec![entry])),
                );
                continue;
            }
            Ok(Err(refusal)) => vec![Err(failure(&refusal)); entries.len()],
            Err(failure) => vec![Err(no_response.insert(failure).clone()); entries.len()],
        };
        is_first_request = false;
        assert_eq!(results.len(), positions.len());
        positions.into_iter().zip(results).for_each(|(at, result)| outcomes[at] = result);
    }
    Ok(outcomes)
}

/// Returns whether AWS throttled every entry, so that the request had no effect.
pub fn is_throttled(receipts: &Receipts) -> bool {
    let throttles = |refusal: &Refusal| refusal.cause == Cause::Throttling;
    match receipts {
        Ok(entries) => entries.iter().all(|entry| entry.as_ref().is_err_and(throttles)),
        Err(refusal) => throttles(refusal),
    }
}

/// Dead-letters a message that is itself at fault, and retries any other.
pub fn failure(refusal: &Refusal) -> Failure {
    match refusal.cause {
        Cause::Message => cancel(&refusal.reason),
        _ => retry(&refusal.reason, None),
    }
}

/// The entries of one request, and their positions in the batch.
type Request<'e, 'a> = (Vec<usize>, Vec<&'e Entry<'a>>);

/// Groups the valid entries by target. An entry only ever joins its target's latest request, which
/// keeps each target's messages in the order of the batch.
fn split_into_requests<'e, 'a>(entries: &'e [Result<Entry<'a>, Failure>]) -> Vec<Request<'e, 'a>> {
    let mut requests: Vec<Request<'e, 'a>> = vec![];
    for (at, entry) in entries.iter().enumerate() {
        let Ok(entry) = entry else { continue };
        let has_room = |others: &[&Entry<'_>]| {
            let bytes =
                others.iter().fold(entry.message.bytes, |bytes, other| bytes + other.message.bytes);
            others.len() < ENTRIES_MAX && bytes <= REQUEST_BYTES_MAX
        };
        match requests
            .iter_mut()
            .rfind(|(_, others)| others[0].target.address == entry.target.address)
        {
            Some((positions, others)) if has_room(others) => {
                positions.push(at);
                others.push(entry);
            }
            _ => requests.push((vec![at], vec![entry])),
        }
    }
    requests
}

#[cfg(test)]
mod tests {
    use outboxd_placeholders::Fields;

    use super::*;
    use crate::settings::Settings;
    use crate::settings::tests::pairs;

    fn entry<'a>(topic: &str, payload: &'a str) -> Result<Entry<'a>, Failure> {
        let settings =
            Settings::parse(pairs(&[("topic_arn", "arn:aws:sns:eu-west-1:1:{topic}")])).unwrap();
        let fields = Fields { id: "m-1", topic, key: None, headers: &[], outbox: || None };
        let message = Outgoing::new(&fields, payload.as_bytes(), &settings, false, None).unwrap();
        Ok(Entry { target: settings.target(&fields).unwrap(), message })
    }

    fn positions(entries: &[Result<Entry<'_>, Failure>]) -> Vec<Vec<usize>> {
        split_into_requests(entries).into_iter().map(|(positions, _)| positions).collect()
    }

    /// Rejects each request that contains the body `bad`.
    fn reject_bad_body(entries: &[&Entry<'_>]) -> Result<Receipts, Failure> {
        Ok(match entries.iter().any(|entry| entry.message.body == "bad") {
            true => Err(Refusal::of(400, "<Code>BatchRequestTooLong</Code>")),
            false => Ok(entries.iter().map(|_| Ok(())).collect()),
        })
    }

    #[test]
    fn a_request_has_one_target_and_at_most_ten_messages_or_256_kib() {
        let large = "x".repeat(128 << 10);
        let many: Vec<_> = (0..11).map(|_| entry("a", "{}")).collect();
        let mixed = [
            entry("a", &large),
            entry("b", "{}"),
            Err(cancel("")),
            entry("a", &large),
            entry("a", "{}"),
        ];

        assert_eq!(positions(&many), [(0..10).collect(), vec![10]]);
        assert_eq!(positions(&mixed), [vec![0], vec![1], vec![3, 4]]);
    }

    #[test]
    fn a_rejected_request_fails_only_the_message_that_caused_it() {
        let later = [
            entry("a", "{}"),
            entry("b", "{}"),
            entry("b", "bad"),
            Err(cancel("invalid")),
            entry("b", "{}"),
        ];

        let outcomes = deliver(&later, reject_bad_body).unwrap();

        assert!(matches!(
            outcomes[..],
            [Ok(()), Ok(()), Err(Failure::Cancel(_)), Err(Failure::Cancel(_)), Ok(())]
        ));
        assert!(
            matches!(deliver(&later[1..], reject_bad_body), Err(Failure::Cancel(_))),
            "the host splits it"
        );
    }

    #[test]
    fn no_request_follows_one_without_a_response() {
        let mut count = 0;

        let outcomes =
            deliver(&[entry("a", "{}"), entry("b", "{}"), entry("c", "{}")], |entries| {
                count += 1;
                if count == 1 { reject_bad_body(entries) } else { Err(retry("no response", None)) }
            });

        assert!(matches!(
            outcomes.unwrap()[..],
            [Ok(()), Err(Failure::Retry(_)), Err(Failure::Retry(_))]
        ));
        assert_eq!(count, 2);
    }

    #[test]
    fn a_batch_for_too_many_targets_is_split_before_anything_is_sent() {
        let entries: Vec<_> = (0..=REQUESTS_MAX).map(|n| entry(&format!("t{n}"), "{}")).collect();

        assert!(matches!(deliver(&entries, |_| panic!("sent")), Err(Failure::Cancel(_))));
    }

    #[test]
    fn a_request_is_throttled_only_if_all_its_entries_are() {
        let throttled = || Refusal::of(400, "<Code>Throttling</Code>");

        assert!(is_throttled(&Err(throttled())));
        assert!(is_throttled(&Ok(vec![Err(throttled()), Err(throttled())])));
        assert!(!is_throttled(&Ok(vec![Err(throttled()), Ok(())])));
        assert!(!is_throttled(&Err(Refusal::of(503, ""))));
    }
}
