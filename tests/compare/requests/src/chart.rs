//! Prints results, and draws them as line charts, two in each row.

use anyhow::Result;
use plotters::prelude::*;

const COLOURS: [RGBColor; 4] =
    [RGBColor(0, 114, 178), RGBColor(213, 94, 0), RGBColor(0, 158, 115), RGBColor(204, 121, 167)];

/// One chart, with a value of each series for each label.
pub struct Panel {
    title: String,
    labels: Vec<String>,
    series: Vec<(String, Vec<f64>)>,
}

impl Panel {
    pub fn new(title: &str, labels: impl Into<Vec<String>>) -> Self {
        Self { title: title.to_owned(), labels: labels.into(), series: Vec::new() }
    }

    pub fn add(&mut self, name: &str, values: Vec<f64>) {
        println!("{}; {name}: {values:.2?} at {}", self.title, self.labels.join(", "));
        self.series.push((name.to_owned(), values));
    }
}

/// Writes an SVG file. `axes` describes the horizontal and the vertical axis, which ends at `top`.
pub fn draw(file: &str, axes: (&str, &str), top: f64, panels: &[Panel]) -> Result<()> {
    let rows = panels.len().div_ceil(2);
    let root = SVGBackend::new(file, (880, 340 * u32::try_from(rows)?)).into_drawing_area();
    root.fill(&WHITE)?;

    for (area, panel) in root.split_evenly((rows, 2)).iter().zip(panels) {
        let mut chart = ChartBuilder::on(area)
            .caption(&panel.title, ("sans-serif", 20))
            .margin(20)
            .x_label_area_size(40)
            .y_label_area_size(50)
            .build_cartesian_2d(0..panel.labels.len() - 1, 0.0..top)?;

        chart
            .configure_mesh()
            .light_line_style(TRANSPARENT)
            .label_style(("sans-serif", 15))
            .x_label_formatter(&|x| panel.labels[*x].clone())
            .y_label_formatter(&|y| format!("{y:.0}"))
            .x_desc(axes.0)
            .y_desc(axes.1)
            .draw()?;

        for ((name, values), colour) in panel.series.iter().zip(COLOURS) {
            let style = colour.stroke_width(2);
            let line = LineSeries::new(values.iter().copied().enumerate(), style).point_size(3);
            chart
                .draw_series(line)?
                .label(name)
                .legend(move |(x, y)| PathElement::new([(x, y), (x + 16, y)], style));
        }

        chart
            .configure_series_labels()
            .label_font(("sans-serif", 15))
            .background_style(WHITE.mix(0.8))
            .position(SeriesLabelPosition::MiddleRight)
            .draw()?;
    }
    Ok(root.present()?)
}
