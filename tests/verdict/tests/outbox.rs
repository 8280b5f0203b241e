//! Plays the leader that sends statuses, deployments and messages, and lets the model check what has arrived.

use state_machine::{
    Command, DeploymentResult, DeploymentSent, ReportNotification, ReportStatus, SendResult,
};

use crate::model::Workflow;
use crate::product::{self, Status};
use crate::world::{REPO, World};

pub const RULE: &str = "chat";

impl World {
    pub fn empty_outbox(&mut self) {
        if self.has_bad_luck(30) {
            self.refuse_a_status();
        }
        self.send_statuses();
        let state = self.state.clone();
        for (&job, &fence) in state.deployment_outbox.iter() {
            self.must(DeploymentSent { job, fence, result: DeploymentResult::Accepted });
        }
        for (id, message) in state.notifications_of(RULE) {
            if message.outcome.is_failure() {
                self.model.tell_failure(id.run);
            }
            self.must(ReportNotification { id: id.clone(), result: SendResult::Sent });
        }
        self.model.check_messages();
        for commit in std::mem::take(&mut self.model.changed) {
            self.model.check_statuses(commit, self.statuses.entry(commit).or_default());
        }
        for workflow in [Workflow::Ci, Workflow::Filtered] {
            self.model.check_branch(workflow, product::badge(&state, workflow));
        }
    }

    fn send_statuses(&mut self) {
        for notice in product::notices(&self.state) {
            for Status { commit, name, colour } in notice.statuses {
                if self.statuses.entry(commit).or_default().insert(name.clone(), colour) != Some(colour) {
                    self.note(format!("    {commit:?} shows {name:?} as {colour:?}"));
                    self.model.changed.insert(commit);
                }
            }
            self.must(notice.receipt);
        }
    }

    fn refuse_a_status(&mut self) {
        let Some(mut notice) = self.pick(product::notices(&self.state)) else { return };
        if let Command::CommitStatusSent(sent) = &mut notice.receipt {
            sent.should_resend = true;
        }
        self.note("the forge refuses a status, and then accepts the token again");
        self.must(ReportStatus { repo: REPO, refusal: Some("bad token".to_owned()), resend: notice.run });
        self.must(notice.receipt);
        self.must(ReportStatus { repo: REPO, refusal: None, resend: None });
    }
}
