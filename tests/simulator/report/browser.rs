//! Renders and measures pages in headless Chromium.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// Window height, large enough to fit any of the test pages.
const HEIGHT: u32 = 8000;
/// Width of a typical window.
pub(crate) const WIDTH: u32 = 1280;

pub(crate) const FLAGS: [&str; 9] = [
    "--headless",
    "--no-sandbox",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--hide-scrollbars",
];

/// The preferred colour scheme.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scheme {
    Light,
    Dark,
}

pub(crate) struct Browser(pub(crate) PathBuf);

impl Browser {
    /// Returns the first browser found in `PATH`. Panics if there is none.
    pub(crate) fn find() -> Self {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let names = ["chromium", "chromium-browser", "google-chrome"];
        let mut all = std::env::split_paths(&path).flat_map(|dir| names.map(|name| dir.join(name)));
        Self(all.find(|file| file.is_file()).expect("Chromium is not installed"))
    }

    fn run(&self, scheme: Scheme, args: &[String], url: &str) -> Vec<u8> {
        let profile = tempfile::tempdir().expect("failed to create the profile directory");
        let preferred = if scheme == Scheme::Dark { 0 } else { 1 };
        let output = Command::new(&self.0)
            .args(FLAGS)
            .arg(format!("--user-data-dir={}", profile.path().display()))
            .arg(format!("--blink-settings=preferredColorScheme={preferred}"))
            .arg(format!("--window-size={WIDTH},{HEIGHT}"))
            .args(args)
            .arg(url)
            .stdin(Stdio::null())
            .output()
            .expect("failed to start Chromium");
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "Chromium: {}\n{stderr}", output.status);
        output.stdout
    }

    pub(crate) fn screenshot(&self, scheme: Scheme, page: &Path) -> Screenshot {
        self.screenshot_url(scheme, &file_url(page), &page.with_extension("png"))
    }

    /// Takes a screenshot of `url` and saves it to `file`.
    pub(crate) fn screenshot_url(&self, scheme: Scheme, url: &str, file: &Path) -> Screenshot {
        self.run(scheme, &[format!("--screenshot={}", file.display())], url);
        Screenshot::read(file)
    }

    /// Prints the page to PDF and returns the width and height of each sheet.
    pub(crate) fn sheets(&self, page: &Path) -> Vec<(u32, u32)> {
        let file = page.with_extension("pdf");
        self.run(Scheme::Dark, &[format!("--print-to-pdf={}", file.display())], &file_url(page));
        let pdf = fs::read(&file).expect("failed to read the PDF");
        let pdf = String::from_utf8_lossy(&pdf);
        let sizes = pdf.split("/MediaBox [").skip(1).filter_map(|rest| rest.split_once(']'));
        let size = |(size, _): (&str, &str)| {
            let mut numbers =
                size.split(' ').filter_map(|number| number.parse::<f64>().ok()).skip(2);
            Some((numbers.next()? as u32, numbers.next()? as u32))
        };
        sizes.filter_map(size).collect()
    }

    /// Runs `measure.js` on the page and returns its results as (kind, text) pairs.
    pub(crate) fn measure(&self, scheme: Scheme, page: &Path) -> Vec<(String, String)> {
        let text = fs::read_to_string(page).expect("failed to read the page");
        let script = format!("<script>{}</script></body>", include_str!("measure.js"));
        let wrapped = page.with_extension("measured.html");
        fs::write(&wrapped, text.replacen("</body>", &script, 1))
            .expect("failed to write the page");
        let dom = self.run(
            scheme,
            &["--virtual-time-budget=5000".into(), "--dump-dom".into()],
            &file_url(&wrapped),
        );
        let dom = String::from_utf8(dom).expect("DOM is not UTF-8");
        let measured =
            dom.split_once("<pre id=\"measured\">").and_then(|(_, rest)| rest.split_once("</pre>"));
        let (lines, _) = measured.expect("measure.js produced no output");
        lines
            .lines()
            .filter_map(|line| line.split_once('\t'))
            .map(|(kind, what)| (kind.into(), what.into()))
            .collect()
    }
}

fn file_url(page: &Path) -> String {
    format!("file://{}", page.display())
}

pub(crate) struct Screenshot {
    pub(crate) width: u32,
    rgb: Vec<[u8; 3]>,
}

impl Screenshot {
    fn read(file: &Path) -> Self {
        let file =
            std::io::BufReader::new(fs::File::open(file).expect("failed to open the screenshot"));
        let mut reader = png::Decoder::new(file).read_info().expect("invalid PNG header");
        let mut bytes = vec![0; reader.output_buffer_size().expect("image is too large")];
        let info = reader.next_frame(&mut bytes).expect("invalid PNG data");
        let rgb = bytes[..info.buffer_size()].chunks(info.color_type.samples());
        let rgb = rgb.map(|pixel| [pixel[0], pixel[1], pixel[2]]).collect();
        Self { width: info.width, rgb }
    }

    /// Returns the background colour, taken from the top left corner.
    pub(crate) fn background(&self) -> [u8; 3] {
        self.rgb[0]
    }

    /// Returns the fraction of non-background pixels, ignoring the blank area at the bottom.
    pub(crate) fn foreground_fraction(&self) -> f64 {
        let background = self.background();
        let last =
            self.rgb.iter().rposition(|pixel| *pixel != background).map_or(1, |last| last + 1);
        let foreground = self.rgb[..last].iter().filter(|pixel| **pixel != background).count();
        foreground as f64 / last as f64
    }
}
