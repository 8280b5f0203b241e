//! Which outputs of its needed jobs a job may read.

use cluster_state::internals::{may_read, paths_into_needs};
use domain::SpecText;

#[test]
fn output_counts_as_read_unless_the_expression_names_something_else() {
    for (text, is_read) in [
        ("ship ${{ Needs.Image.outputs.digest }}", true),
        ("${{ toJSON(needs) }}", true),
        ("${{ needs['image'].outputs.digest }}", true),
        ("${{ join(needs.*.outputs.digest) }}", true),
        ("${{ format('{{}}{0}', needs.image.outputs['digest']) }}", true),
        ("${{ needs.image.outputs.time }}", false),
        ("${{ needs.image.result }}", false),
        ("${{ needs.other.outputs.digest }}", false),
        ("it needs ${{ inputs.needs }}", false),
    ] {
        let paths = paths_into_needs(SpecText::Template(text));
        assert_eq!(paths.iter().any(|path| may_read(path, "image", Some("digest"))), is_read, "{text}");
    }
}
