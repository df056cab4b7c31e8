//! How often a case repeats its rounds. `make soak SCALE=5` asks for five times as many.

/// Returns the rounds of a case that has `usual` rounds without a scale.
#[expect(
    clippy::disallowed_methods,
    reason = "the variable comes from the runner of the tests, and is no setting of Tanist"
)]
pub(crate) fn rounds(usual: u32) -> u32 {
    let scale = std::env::var("TANIST_SOAK_SCALE").map_or(1, |scale| {
        scale.parse().expect("TANIST_SOAK_SCALE is a number")
    });
    usual * scale
}
