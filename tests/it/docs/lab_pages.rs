//! Generates the scenarios in `docs/reference/scenarios.md` and the lessons in `docs/guides/course.md` from their tables.

use etcdtop::lab::actions::{LabAction, SlotAssignment};
use etcdtop::lab::course::{PARTS, format_paragraphs, lessons};
use etcdtop::lab::scenario::Scenario;
use etcdtop::lab::scenarios::TABLE;
use etcdtop::lab::texts::{CodeSource, DebriefParagraph, ScenarioTexts};
use itertools::Itertools;

use crate::common::tables::lab_answers::AnswerStep::{RunAction, TryAction};
use crate::common::tables::lab_answers::{AnswerStep, answers_of};

pub fn scenarios() -> String {
    let mut out = String::new();
    for s in TABLE.iter() {
        let slots = SlotAssignment::assign(s.cluster.members, 0);
        let kind = if s.is_incident { " *(incident)*" } else { "" };
        let name = s.name;
        let ScenarioTexts { title, symptom, teaches, steps, debrief, .. } = &**s.texts;
        let mut text = format!("\n## {name}: {title}{kind}\n\n{symptom}\n\n");
        text += &format!("Teaches {teaches}.\n\n");
        text += "<details><summary>For the instructor: steps, the answer, what etcd did</summary>\n\n";
        for (number, step) in (1..).zip(steps) {
            text += &format!("{number}. {} Look at: {}.\n", step.task, step.where_to_look);
        }
        text += &format!("\n- solves it: {}\n", describe_answer(answers_of(s).right, &slots));
        text += &format!("- does not: {}\n", describe_answer(answers_of(s).wrong, &slots));
        text += &format!("\n{}\n\n</details>\n", debrief.iter().map(with_links).join("\n\n"));
        out += &slots.fill_in_names(&text);
    }
    out
}

fn with_links(DebriefParagraph { text, sources }: &'static DebriefParagraph) -> String {
    let link = |source: &'static String| match CodeSource::parse(source) {
        Some(code) => format!("[{}]({})", code.word, code.url()),
        None => format!("[etcdtop]({})", source.replace("etcdtop/docs", "..")),
    };
    format!("{text} ({})", sources.iter().map(link).join(", "))
}

/// Each line fits into 80 columns, and each lesson into 24 rows.
pub fn course() -> String {
    let mut out = String::new();
    let mut all = lessons();
    for (number, part) in (1..).zip(&PARTS) {
        out += &format!("\n## Part {number}: {} ({} min)\n", part.title, part.minutes());
        let mut start = 0;
        for (number, scenario) in all.by_ref().take(part.lessons.len()) {
            let lesson = scenario.texts;
            let (name, minutes) = (scenario.name, lesson.minutes);
            out += &format!("\n### {number}. {}\n\n", lesson.title);
            out += &format!("`etcdtop lab {name}` starts at minute {start} and takes {minutes} min.\n\n");
            let text = format!(
                "{}\n**Ask:** {}\n**Answer:** {}",
                lesson.introduction, lesson.question, lesson.answer
            );
            out += &format!("{}\n", format_paragraphs(&text));
            start += minutes;
        }
    }
    out
}

fn describe_answer(steps: &[AnswerStep], slots: &SlotAssignment) -> String {
    let start_new = LabAction::StartNew.choice(slots).title;
    let describe = |step: &AnswerStep| match *step {
        AnswerStep::Compact(keep) => Some(format!("`c`, keep {keep}")),
        AnswerStep::Defragment(slot) => Some(format!("`d` on {}", slots.name(slot))),
        AnswerStep::RollingDefrag { .. } => Some("`D`".into()),
        AnswerStep::Snapshot => Some("`s`".into()),
        AnswerStep::Disarm => Some("`a`".into()),
        AnswerStep::MoveLeader(slot) => Some(format!("`L` on {}", slots.name(slot))),
        AnswerStep::Recover => Some("`R`".into()),
        AnswerStep::HangLeader => Some("`A` make the leader hang".into()),
        AnswerStep::ResumeHung => Some("`A` resume it".into()),
        AnswerStep::AddMember => Some(format!("`m` add a new member, then `A` {start_new}")),
        AnswerStep::ReplaceMember(slot) => {
            Some(format!("`m` replace {}, then `A` {start_new}", slots.name(slot)))
        }
        AnswerStep::RemoveLearner => Some("`m` remove the learner".into()),
        AnswerStep::Shell(line) => Some(format!("`!` `{line}`")),
        AnswerStep::PrintedCommands => Some("`!` the printed commands".into()),
        AnswerStep::RunAction(action) | AnswerStep::TryAction(action) => {
            Some(format!("`A` {}", action.choice(slots).title))
        }
        AnswerStep::WaitForGoal | AnswerStep::Read(_) => None,
    };
    steps.iter().filter_map(describe).join(", then ")
}

fn assert_offered(scenario: &Scenario, steps: &[AnswerStep]) {
    assert!(!steps.is_empty(), "{}", scenario.name);
    let offered = scenario.actions(&SlotAssignment::assign(scenario.cluster.members, 0));
    for step in steps {
        if let RunAction(action) | TryAction(action) = step {
            assert!(offered.contains(action), "{}: {action:?}", scenario.name);
        }
    }
}

#[test]
fn each_scenario_offers_the_actions_of_its_answers() {
    for scenario in TABLE.iter() {
        let answers = answers_of(scenario);
        assert_ne!(answers.right, answers.wrong, "{}", scenario.name);
        assert!(!answers.wrong_message.is_empty(), "{}", scenario.name);
        assert_offered(scenario, answers.right);
        assert_offered(scenario, answers.wrong);
        if scenario.is_incident {
            assert_offered(&scenario.as_mystery(), answers.right);
        }
    }
}
