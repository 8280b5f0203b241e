//! Draws each matrix of a run as a grid of its values.

use common::text::shorten;
use domain::{Job, JobId};
use maud::{Markup, html};

use super::RunPage;
use super::matrix::{self, Grid};
use crate::fragments::{job_name, job_status};

const MAX_VALUE_CHARS: usize = 40;

impl RunPage<'_> {
    pub(super) fn is_matrix(&self, group: JobId) -> bool {
        self.queries.group_members(group).next().is_some_and(|(id, _)| self.matrix_values.contains_key(&id))
    }

    pub(super) fn grids(&self) -> Markup {
        html! {
            @for (id, job) in self.queries.jobs_of(self.id) {
                @if super::jobs::is_group(job) && self.is_matrix(id) {
                    section.card.matrix id={ "matrix-" (id.index) } {
                        h2 { (job_name(job)) " " span.muted { (self.progress(id, job)) } }
                        (self.grid(id, job))
                    }
                }
            }
        }
    }

    fn grid(&self, id: JobId, group: &Job) -> Markup {
        let members = Vec::from_iter(self.queries.group_members(id));
        let values = Vec::from_iter(members.iter().map(|(id, _)| self.values_of(*id)));
        let axes = matrix::axes(&values);
        let Some(grid) = Grid::arrange(&values, &axes) else {
            return html! {
                div.cells {
                    span.muted { (axes.join(", ")) }
                    @for ((id, job), values) in members.iter().zip(&values) {
                        @let label = axes.iter().map(|key| shorten(matrix::value(values, key), MAX_VALUE_CHARS));
                        (self.cell(*id, job, &Vec::from_iter(label).join(", ")))
                    }
                }
            };
        };
        html! {
            div.scroll role="region" aria-label={ "Matrix of " (job_name(group)) } tabindex="0" {
                table {
                    thead {
                        tr {
                            @for key in &grid.row_keys { th scope="col" rowspan="2" { (key) } }
                            th scope="col" colspan=(grid.columns.len()) { (grid.column_key) }
                        }
                        tr { @for value in &grid.columns { th scope="col" { b { (shorten(value, MAX_VALUE_CHARS)) } } } }
                    }
                    tbody { @for row in &grid.rows { tr {
                        @for value in &row.values { th scope="row" { b { (shorten(value, MAX_VALUE_CHARS)) } } }
                        @for cell in &row.cells {
                            td { @for (id, job) in cell.iter().map(|index| members[*index]) { (self.cell(id, job, "")) } }
                        }
                    } } }
                }
            }
        }
    }

    fn cell(&self, id: JobId, job: &Job, label: &str) -> Markup {
        let status = job_status(self.queries, id, job);
        html! {
            a.cell.(status.class()) href={ "/jobs/" (id) } title=(job_name(job)) {
                (status.icon())
                @if !label.is_empty() { b { (label) } }
                span { (self.duration(id, job)) }
            }
        }
    }
}
