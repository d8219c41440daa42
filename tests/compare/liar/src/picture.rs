//! Renders the chart. It has no background and uses only mid-tone colours, so that it is legible on
//! both light and dark pages. The scale is two pixels per second and per member.

use crate::{MEMBERS, Views};

/// Draws a line for the median view size, and a band from the minimum to the maximum.
fn curve(views: &Views, colour: &str) -> String {
    let points = |figure: fn(&[usize]) -> usize| -> Vec<String> {
        let point = |(second, sizes): (usize, &Vec<usize>)| {
            let mut sizes = sizes.clone();
            sizes.sort_unstable();
            format!("{},{}", 2 * (second + 1), 2 * (MEMBERS - figure(&sizes)))
        };
        views.iter().enumerate().map(point).collect()
    };
    let (smallest, mut largest) =
        (points(|sizes| sizes[0]), points(|sizes| sizes[sizes.len() - 1]));
    largest.reverse();
    let area = [smallest, largest].concat().join(" ");
    let median = points(|sizes| sizes[sizes.len() / 2]).join(" ");
    format!(
        r#"<polygon points="{area}" fill="{colour}" fill-opacity=".25"/>
<polyline points="{median}" fill="none" stroke="{colour}" stroke-width="3"/>"#
    )
}

pub fn draw(swim: &Views, ifrit: &Views) -> String {
    let (swim, ifrit) = (curve(swim, "#e5534b"), curve(ifrit, "#2da44e"));
    format!(
        r##"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 850 330" font-family="system-ui, sans-serif" font-size="17" fill="#767676">
<title>Live members seen during a one-minute attack by one of 100 members: all 100 with Ifrit, few with SWIM</title>
<g transform="translate(45 75)">
<text x="-40" y="-52">Live members seen by correct members (out of 100)</text>
<rect x="60" y="-32" width="120" height="232" fill-opacity=".2"/>
<path d="M0 0H780M0 100H780M0 200H780" stroke="#767676" stroke-opacity=".4"/>
<g text-anchor="end"><text x="-8" y="6">100</text><text x="-8" y="106">50</text><text x="-8" y="206">0</text></g>
<g text-anchor="middle">
<text x="120" y="-12">attack</text>
<text x="0" y="228">0</text><text x="120" y="228">1 min</text><text x="240" y="228">2 min</text>
<text x="360" y="228">3 min</text><text x="480" y="228">4 min</text><text x="600" y="228">5 min</text><text x="720" y="228">6 min</text>
</g>
{swim}
{ifrit}
<text x="195" y="-12" fill="#2da44e"><tspan font-weight="bold">Ifrit:</tspan> every member sees all 100</text>
<text x="195" y="165" fill="#e5534b"><tspan font-weight="bold">SWIM:</tspan> line = median member, area = all members</text>
</g>
</svg>
"##
    )
}
