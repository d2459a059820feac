//! Building blocks for SVG charts: bars, lines, text, and a page that supports light and dark themes.

pub(crate) const WIDTH: f64 = 900.0;
const STYLE: &str = "text{font:13px system-ui,sans-serif;fill:#1b1b1b}.b{font-weight:bold}.s{fill:#595959}\
.m{text-anchor:middle}\
.paper{fill:#fff}\
@media(prefers-color-scheme:dark){text{fill:#ececec}.s{fill:#b3b3b3}.paper{fill:#16181b}}";

/// Renders a complete chart, with the title as its first line.
pub(crate) fn page(title: &str, height: f64, content: &str) -> String {
    let heading = text("b", 12.0, 8.0, title);
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {height}\" role=\"img\">\n\
         <title>{}</title>\n<style>{STYLE}</style>\n\
         <rect class=\"paper\" width=\"{WIDTH}\" height=\"{height}\"/>\n{heading}{content}</svg>\n",
        escaped(title)
    )
}

pub(crate) fn rectangle(colour: &str, x: f64, y: f64, width: f64, height: f64) -> String {
    format!(
        "<rect fill=\"{colour}\" x=\"{x:.1}\" y=\"{y}\" width=\"{width:.1}\" height=\"{height}\"/>\n"
    )
}

pub(crate) fn polyline(colour: &str, width: f64, points: &[[f64; 2]]) -> String {
    let points: Vec<_> = points.iter().map(|[x, y]| format!("{x:.1},{y:.1}")).collect();
    let points = points.join(" ");
    format!(
        "<polyline fill=\"none\" stroke=\"{colour}\" stroke-width=\"{width}\" points=\"{points}\"/>\n"
    )
}

/// Renders text that is vertically aligned with a bar at `y`. `class` may include `b` (bold), `s`
/// (grey) and `m` (centered on `x`).
pub(crate) fn text(class: &str, x: f64, y: f64, text: &str) -> String {
    format!("<text class=\"{class}\" x=\"{x:.1}\" y=\"{}\">{}</text>\n", y + 16.0, escaped(text))
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}
