//! The settings of the API server on this host, against those of etcd.

use itertools::Itertools;

use super::tls;
use crate::advice::change::Change;
use crate::advice::network::listener_advice;
use crate::advice::reconfigure::restart;
use crate::advice::setting::AdvisedSetting;
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::rules::rule::FindingCollector;
use crate::model::Severity;
use crate::model::host::settings::{ApiServerProblem, ApiServerReport, TlsProblem};

pub(crate) fn cannot_connect(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let Some((etcd, row)) = input.evidence.local_row().filter(|(_, m)| m.state.is_healthy()) else { return };
    let Some(report) = &etcd.settings.api_server else { return };
    let ApiServerReport { source, url, listeners, problem, has_other_url } = report;
    let served = listeners.iter().join(",");
    let (line, next) = match problem {
        ApiServerProblem::NoListener => (
            format!("the API server uses {url}, where etcd does not listen"),
            etcd.installation.setting_advice(
                &AdvisedSetting::ClientListeners(format!("{served},{url}")),
                input.evidence.config_file(),
            ) + ", or correct --etcd-servers",
        ),
        ApiServerProblem::OtherScheme => (
            format!("the API server uses {url}, but etcd has another scheme"),
            format!("correct --etcd-servers in {source}: etcd listens at {served}"),
        ),
        ApiServerProblem::NoCertificate => (
            "the API server has no client certificate, and etcd requires one".into(),
            format!("set --etcd-certfile and --etcd-keyfile in {source}"),
        ),
        ApiServerProblem::File(flag, problem) => {
            let (text, next) = tls::describe(problem);
            let next = match problem {
                TlsProblem::MissingFile => format!("put the file back, or correct its path in {source}"),
                TlsProblem::MissingIssuer(_) => format!(
                    "in {source}, set --etcd-cafile to etcd's CA, and --etcd-certfile to a certificate of \
                     that CA"
                ),
                _ => next.into(),
            };
            let owner = if flag.starts_with("etcd-") { "its" } else { "etcd's" };
            (format!("the API server cannot connect: {owner} --{flag} {text}"), next)
        }
    };
    let change = Change::new(etcd.installation.by_owner(
        next,
        "undo your own settings for etcd's URLs and certificates, also those of the API server".into(),
    ));
    let next = if matches!(problem, ApiServerProblem::NoListener) {
        let change = change.then(restart().only_if("if you have changed etcd"));
        listener_advice(url).then(change.continue_only_if("no proxy listens there"))
    } else {
        change.measured()
    };
    // The API server uses the same files for all its URLs.
    let may_work = *has_other_url
        && matches!(
            problem,
            ApiServerProblem::NoListener
                | ApiServerProblem::OtherScheme
                | ApiServerProblem::File("cert-file", _)
        );
    let f = found.add(if may_work { Severity::Note } else { Severity::Warning }, row.id, line, next);
    if matches!(problem, ApiServerProblem::NoListener | ApiServerProblem::OtherScheme) {
        f.settings.push("listen-client-urls".into());
    }
    f.add_evidence(format!("--etcd-servers in {source} has {url}; etcd listens at {served}"));
}
