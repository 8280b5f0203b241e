//! Exporting, comparing and applying the stored settings.
