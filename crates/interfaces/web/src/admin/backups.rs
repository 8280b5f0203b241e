//! Lists the scheduled backups, and downloads a new one.

use api::dto::BackupFolderView;
use api::operations::backup::ListBackups;
use api::{Answer, Problem};
use common::size;
use common::text::{count, rfc3339};
use maud::{Markup, html};
use warp::http::header;

use super::{BACKUPS, configuration};
use crate::forms::post_button;
use crate::html::widgets::{card, list_card};
use crate::html::{Page, Status};
use crate::reply;
use crate::visit::Visit;

pub(crate) async fn page(visit: &Visit) -> Result<Page, Problem> {
    let folders = visit.get(ListBackups {}).await?.items;
    let mut settings = visit.get(api::operations::config::ListConfig {}).await?.items;
    settings.retain(|setting| setting.name.starts_with("backup."));

    let rows = html! { @for folder in &folders { (row(visit, folder)) } };
    Ok(BACKUPS.page(html! {
        (list_card("Scheduled backups", "None has been taken yet.", rows, html! {}))
        (card("Back up now", html! {
            p.padded {
                "Keep the file private. To restore its secrets, you also need a peer's " code { "secrets.key" } "."
                @if let Some(at) = visit.queries().last_fetched_backup() { " The last download was " (visit.time(at.0)) "." }
            }
            div.more.actions {
                (post_button(visit, "/cluster/backup", "Download backup"))
                (post_button(visit, "/cluster/backup?blobs=true", "Download with logs and artifacts"))
            }
        }))
        (configuration::config_card("Schedule and bucket", &settings))
    }))
}

fn row(visit: &Visit, folder: &BackupFolderView) -> Markup {
    let newest = folder.backups.iter().find(|backup| !backup.damaged);
    let damaged = folder.backups.iter().filter(|backup| backup.damaged).count();
    let status =
        if newest.is_some() && folder.failure.is_none() { Status::Succeeded } else { Status::Failed };
    html! {
        li.row {
            (status.icon())
            div.grow {
                strong { (folder.node.as_deref().unwrap_or("Bucket")) }
                div.muted { (count(folder.backups.len(), "backup")) " in " code { (folder.path) } }
                @if damaged > 0 { div.error { (count(damaged, "damaged backup")) } }
                @if let Some(why) = &folder.failure { div.error { (why) } }
            }
            @if let Some(backup) = newest { div.end { (visit.time(backup.at)) br; (size::format(backup.size)) } }
        }
    }
}

pub(crate) async fn download(visit: &Visit) -> Answer {
    let name = format!("attachment; filename=\"troupe-{}.backup\"", rfc3339(visit.now).replace(':', ""));
    let mut response = visit.download().await?;
    response.headers_mut().remove(header::CONTENT_DISPOSITION);
    Ok(reply::with_header(response, header::CONTENT_DISPOSITION, &name))
}
