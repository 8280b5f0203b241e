//! Returns a commit's verdict.

use crate::call::Call;
use crate::dto::VerdictView;
use crate::endpoint::endpoint;
use crate::problem::Problem;
pub use api_model::operations::verdicts::GetVerdict;

endpoint!(GetVerdict => get_verdict);

async fn get_verdict(call: &Call<'_, GetVerdict>) -> Result<VerdictView, Problem> {
    let repo = call.path_repo()?;
    let commit = call.request.path_values.get("commit").to_ascii_lowercase();
    if !common::text::is_commit_id(&commit) {
        return Err(Problem::invalid("commit", "expected a full id of 40 or 64 hexadecimal digits"));
    }
    Ok(call.runs().verdict_view(repo, commit).await?.0)
}
