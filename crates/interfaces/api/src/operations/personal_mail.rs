//! Lets people choose which mail they get about their own runs and reviews.

use state_machine::ChooseMail;

use crate::call::Call;
use crate::context::Context;
use crate::dto::{MailChoices, OwnMailView};
use crate::endpoint::endpoint;
use crate::problem::{OrProblem as _, Problem};
pub use api_model::operations::personal_mail::{ChooseOwnMail, GetOwnMail};

endpoint!(GetOwnMail => get_own_mail);

async fn get_own_mail(call: &Call<'_, GetOwnMail>) -> Result<OwnMailView, Problem> {
    view(call)
}

endpoint!(ChooseOwnMail => choose_own_mail);

async fn choose_own_mail(call: &mut Call<'_, ChooseOwnMail>) -> Result<OwnMailView, Problem> {
    call.person()?;
    let MailChoices { address, on_failure, on_approval } = call.body().await?;
    let address = match address.as_deref().map(str::trim) {
        None => None,
        Some("") => Some(String::new()),
        Some(text) => Some(notify::bare_address("address", text).or_problem()?),
    };
    call.commit(ChooseMail { address, on_failure, on_approval }.into()).await?;
    view(call)
}

fn view(call: &Context<'_>) -> Result<OwnMailView, Problem> {
    let mut view = call.queries().own_mail_view(call.person()?);
    if call.api.notify.mailer.get().is_none() {
        view.problem = Some(
            "the cluster has no mail server; an administrator can set mail.url and mail.from".to_owned(),
        );
    } else if view.address.is_none() {
        view.problem = Some("your provider names no address; enter one".to_owned());
    }
    Ok(view)
}
