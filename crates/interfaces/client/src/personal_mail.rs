//! `troupe notify me`: shows or changes which mail a person gets.

use clap::builder::BoolishValueParser;

use super::{Client, Failure, output, table};
use api_model::dto::MailChoices;
use api_model::operations::personal_mail::{ChooseOwnMail, GetOwnMail};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Get mail when a run of yours fails: on or off.
    #[arg(long, value_name = "SWITCH", value_parser = BoolishValueParser::new(), hide_possible_values = true)]
    failure: Option<bool>,
    /// Get mail when a deployment waits for your review: on or off.
    #[arg(long, value_name = "SWITCH", value_parser = BoolishValueParser::new(), hide_possible_values = true)]
    approval: Option<bool>,
    /// Send your mail to this address; "" for that of the account with which you sign in.
    #[arg(long, value_name = "ADDRESS")]
    mail: Option<String>,
}

pub async fn run(client: &Client, args: Args, json: bool) -> Result<(), Failure> {
    let choices = MailChoices { address: args.mail, on_failure: args.failure, on_approval: args.approval };
    let answer = if choices == MailChoices::default() {
        client.call(&GetOwnMail {}).await?
    } else {
        client.call_with(&ChooseOwnMail {}, &choices).await?
    };
    if json {
        return output::print_json(&answer);
    }
    let mail = answer.parse()?;
    output::warn(mail.problem);
    let on_or_off = |is_on| if is_on { "on" } else { "off" }.to_owned();
    table::print_fields(&[
        ("mail", table::or_dash(mail.address.as_deref())),
        ("failure", on_or_off(mail.on_failure)),
        ("approval", on_or_off(mail.on_approval)),
    ])
}
