//! Lists the runner images, and has them built again.

use crate::call::Call;
use crate::dto::{ImageView, ImagesRefreshed};
use crate::endpoint::endpoint;
use crate::page::Page;
use crate::problem::Problem;
pub use api_model::operations::images::{ListImages, RefreshImages};

endpoint!(ListImages => list_images);

async fn list_images(call: &Call<'_, ListImages>) -> Result<Page<ImageView>, Problem> {
    Ok(Page::complete(call.queries().image_views()))
}

endpoint!(RefreshImages => refresh_images);

async fn refresh_images(call: &Call<'_, RefreshImages>) -> Result<ImagesRefreshed, Problem> {
    call.commit(state_machine::RefreshImages.into()).await?;
    Ok(ImagesRefreshed { images: call.queries().image_views().len() })
}
