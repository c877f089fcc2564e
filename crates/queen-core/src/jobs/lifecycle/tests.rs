use super::*;
use crate::types::MessageId;
use Outcome::{Cancelled, Completed, Dead, Skipped};

type Run = (u128, &'static str, Report);

/// One queue, whose groups are those in `present`. Message 1 is the member.
#[derive(Default)]
struct Scene {
    present: Vec<Run>,
    kept: Vec<Run>,
    /// The group whose dead letter was replayed as message 2.
    replayed_for: Option<&'static str>,
}

fn matching(runs: &[Run], of: &Subject) -> Vec<(String, Report)> {
    let runs = runs.iter().filter(|(id, group, _)| {
        MessageId::new(*id) == of.message_id && of.group.as_deref().is_none_or(|name| name == *group)
    });
    runs.map(|(_, group, report)| ((*group).to_owned(), report.clone())).collect()
}

impl Evidence for Scene {
    fn groups(&self, message: &Subject) -> Result<Vec<String>> {
        Ok(matching(&self.present, message).into_iter().map(|(name, _)| name).collect())
    }

    fn present(&self, message: &Subject) -> Result<Report> {
        let unread = Report { is_unread: true, ..Report::at(Stage::Waiting) };
        Ok(matching(&self.present, message).pop().map_or(unread, |(_, report)| report))
    }

    fn kept(&self, message: &Subject) -> Vec<(String, Report)> {
        matching(&self.kept, message)
    }

    fn successor(&self, message: &Subject, _: Option<&str>) -> Result<Option<Subject>> {
        let is_replayed = message.message_id == MessageId::new(1) && message.group.as_deref() == self.replayed_for;
        Ok(is_replayed.then(|| Subject { message_id: MessageId::new(2), ..message.clone() }))
    }

    fn replays_in_queue(&self, _: &Subject) -> Vec<MessageId> {
        self.replayed_for.map(|_| MessageId::new(2)).into_iter().collect()
    }
}

fn message(message_id: MessageId) -> Subject {
    Subject { queue: "q".to_owned(), message_id, group: None }
}

fn ended(outcome: Outcome) -> Report {
    Report::at(outcome.into())
}

fn returned(result: &str) -> Report {
    Report { result: Some(result.to_owned()), ..ended(Completed) }
}

#[test]
fn only_a_flow_accepts_the_replay_of_another_group() {
    let present = ["g", "h"].into_iter().flat_map(|group| [(1, group, ended(Dead)), (2, group, ended(Completed))]);
    let scene = Scene { present: present.collect(), replayed_for: Some("g"), ..Scene::default() };
    let outcome = |asker| of_job(&scene, &message(MessageId::new(1)), asker).unwrap().outcome();
    assert_eq!([Asker::Producer, Asker::Flow].map(outcome), [Some(Dead), Some(Completed)]);
}

#[test]
fn the_death_in_a_dropped_group_stands_until_another_group_handles_its_replay() {
    for (replay, expected) in
        [(Skipped.into(), Dead.into()), (Stage::Waiting, Stage::Waiting), (Completed.into(), Completed.into())]
    {
        let present = vec![(1, "g", ended(Completed)), (2, "g", Report::at(replay))];
        let scene = Scene { present, kept: vec![(1, "dropped", ended(Dead))], replayed_for: Some("dropped") };
        assert_eq!(to_count(&scene, &message(MessageId::new(1)), Completed).unwrap(), expected);
    }
}

#[test]
fn only_another_result_replaces_that_of_a_counted_member() {
    let others = Outcome::ALL.map(ended).into_iter().chain([Report::at(Stage::Waiting)]).map(|report| (report, "7"));
    for (second_reading, expected) in others.chain([(returned("8"), "8")]) {
        for first_completed in [1, 2] {
            let present = vec![(1, "g", second_reading.clone())];
            let scene = Scene { present, kept: vec![(first_completed, "g", returned("7"))], ..Scene::default() };
            let report =
                of_member(&scene, &message(MessageId::new(1)), &[message(MessageId::new(2))], Some(Completed)).unwrap();
            assert_eq!((report.outcome(), report.result.as_deref()), (Some(Completed), Some(expected)));
        }
    }
}

#[test]
fn a_record_keeps_its_result_and_gives_up_its_death_only_for_a_real_ending() {
    let kept = |outcome: Outcome, result: Option<i32>| Kept { ending: outcome.into(), result, is_former: true };
    for outcome in Outcome::ALL {
        assert_eq!(kept(Completed, Some(7)).followed_by(kept(outcome, None)), kept(Completed, Some(7)));
    }
    assert_eq!(kept(Completed, Some(7)).followed_by(kept(Completed, Some(8))).result, Some(8));
    assert_eq!(kept(Dead, None).followed_by(kept(Skipped, None)), kept(Dead, None));
    assert_eq!(kept(Dead, None).followed_by(kept(Completed, None)), kept(Completed, None));
}

#[test]
fn job_state_keeps_its_words() {
    let word = |outcome, source, has_dead_letter| {
        Report { source, ..ended(outcome) }.job_state(|| Traces { has_dead_letter, was_cancelled: false })
    };
    assert_eq!(word(Dead, Source::Message, true), "dead");
    assert_eq!(word(Dead, Source::Message, false), "done");
    assert_eq!(word(Cancelled, Source::Message, false), "unknown");
    assert_eq!(word(Completed, Source::Other, false), "unknown");
}
