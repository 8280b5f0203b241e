//! The page with the policies for workflows, for the network and for the queue.

use api::Problem;
use api::settings::Topic;
use maud::html;

use super::{POLICIES, stored};
use crate::html::Page;
use crate::visit::Visit;

pub(crate) async fn page(visit: &Visit) -> Result<Page, Problem> {
    let all = stored::read_all(visit).await?;
    Ok(POLICIES.page(html! {
        (stored::card("What workflows may do", "No policy limits workflows.", Topic::WorkflowPolicy, &all))
        div #network { (stored::card("Where jobs may connect", "No allow-list limits jobs.", Topic::NetworkList, &all)) }
        div #queue { (stored::card("How the queue shares machines", "", Topic::Queue, &all)) }
    }))
}
