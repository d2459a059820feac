//! Renders a run as a static SVG.

mod reads;
mod svg;
mod window;

pub use reads::reads;
pub use svg::{svg, svg_header};
pub use window::Window;

#[cfg(test)]
mod tests {
    use super::*;
    use core::slice;
    use core::time::Duration;
    use sim::run::{Options, run};
    use sim::world::Capture;

    #[test]
    fn text_is_escaped() {
        assert_eq!(window::escaped("<a&\">"), "&lt;a&amp;&quot;&gt;");
    }

    #[test]
    fn an_svg_shows_the_election() {
        let keep = Capture { timeline: true, ..Capture::default() };
        let time = Some(Duration::from_millis(600));
        let report = run(Options { seed: 7, time, keep, ..Options::default() });
        let picture = svg(slice::from_ref(&report), Window::first_election(&report));
        assert!(picture.starts_with("<svg ") && picture.ends_with("</svg>\n"));
        assert!(picture.contains("leader of term") && picture.contains("RequestVote"));
    }
}
