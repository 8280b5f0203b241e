//! Protects the images that attempts are about to use from eviction.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;

/// The images of attempts that have no container yet. They must not be evicted.
#[derive(Debug, Default)]
pub struct PinnedImages(Mutex<Vec<Weak<str>>>);

impl PinnedImages {
    /// Protects an image from eviction until the returned value is dropped.
    pub fn pin(&self, image: &str) -> Arc<str> {
        let pin = Arc::from(image);
        let mut pins = self.0.lock();
        pins.retain(|pin| pin.strong_count() > 0);
        pins.push(Arc::downgrade(&pin));
        pin
    }

    pub fn names(&self) -> Vec<String> {
        let pins = self.0.lock();
        pins.iter().filter_map(Weak::upgrade).map(|image| image.to_string()).collect()
    }
}
