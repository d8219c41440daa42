//! Finds the three columns of a fault trace in a table, as spreadsheets save it.

use csv::StringRecord;

const COLUMNS: [&str; 3] = ["time", "member", "event"];
const SEPARATORS: [u8; 4] = *b",;\t|";
/// Number of characters of the first line that an error quotes.
const QUOTED_MAX: usize = 60;

/// What is wrong with a file, and in which line.
pub(super) type Fault = (usize, String);

/// The cells of a row that is not blank.
#[derive(Debug)]
pub(super) struct Cells {
    pub(super) line: usize,
    pub(super) time: String,
    pub(super) member: String,
    pub(super) event: String,
}

#[derive(Clone, Copy)]
struct Header {
    separator: u8,
    /// The positions of [`COLUMNS`].
    columns: [usize; 3],
}

impl Header {
    fn find(line: &str) -> Option<Self> {
        // Most lines are ruled out without a parser.
        if !line.to_lowercase().contains(COLUMNS[1]) {
            return None;
        }

        SEPARATORS.into_iter().find_map(|separator| {
            let record = reader(line, separator).into_records().next()?.ok()?;
            let position = |name| {
                record.iter().position(|cell| cell.trim() == name).or_else(|| {
                    record.iter().position(|cell| cell.trim().eq_ignore_ascii_case(name))
                })
            };
            let [time, member, event] = COLUMNS.map(position);
            Some(Self { separator, columns: [time?, member?, event?] })
        })
    }

    fn cells(self, record: &StringRecord, line: usize) -> Cells {
        let cell = |column| record.get(column).unwrap_or_default().trim().to_owned();
        let [time, member, event] = self.columns.map(cell);
        Cells { line, time, member, event }
    }

    /// Returns `true` if the text of a record has a quote that was meant to end in its own line. A
    /// cell may have line breaks, but not hide a row.
    fn has_open_quote(self, record: &StringRecord, text: &str) -> bool {
        let is_row = |line: &str| {
            let record = reader(line, self.separator).into_records().flatten().next();
            record.is_some_and(|record| super::is_crash(&self.cells(&record, 0).event).is_ok())
        };
        record.as_slice().contains('\n')
            && (!text.matches('"').count().is_multiple_of(2) || text.lines().skip(1).any(is_row))
    }
}

fn reader(text: &str, separator: u8) -> csv::Reader<&[u8]> {
    csv::ReaderBuilder::new()
        .delimiter(separator)
        .has_headers(false)
        .flexible(true)
        .from_reader(text.as_bytes())
}

/// Returns the rows below the header.
pub(super) fn read(bytes: &[u8]) -> Result<Vec<Cells>, Fault> {
    // Other columns may be in any encoding, so only the three are checked, below.
    let (text, ..) = encoding_rs::UTF_8.decode(bytes);
    let text = text.replace("\r\n", "\n").replace('\r', "\n") + "\n";

    let mut lines = text.split_inclusive('\n');
    let found =
        lines.by_ref().zip(1..).find_map(|(line, number)| Some((Header::find(line)?, number)));
    let Some((header, header_line)) = found else {
        let first = String::from_iter(
            text.trim_start().lines().take(1).flat_map(str::chars).take(QUOTED_MAX),
        );
        let columns = COLUMNS.join(", ");
        return Err((
            1,
            format!(
                "the header must name the columns {columns}, but the file starts with `{first}`"
            ),
        ));
    };

    let body = String::from_iter(lines);
    let mut reader = reader(&body, header.separator);
    let mut record = StringRecord::new();
    let mut rows = Vec::new();

    while reader.read_record(&mut record).map_err(|error| (0, error.to_string()))? {
        // The position of a record is that of the empty lines before it.
        let start = record.position().expect("a reader sets the position");
        let padded = &body[start.byte() as usize..reader.position().byte() as usize];
        let text = padded.trim_start_matches('\n');
        let line = header_line + start.line() as usize + (padded.len() - text.len());

        if header.has_open_quote(&record, text) {
            return Err((line, "a quote in this row is not closed".into()));
        }
        if record.iter().all(|cell| cell.trim().is_empty()) {
            continue;
        }

        let mut cells = header.cells(&record, line);
        if [&cells.time, &cells.member, &cells.event]
            .iter()
            .any(|cell| cell.contains(char::REPLACEMENT_CHARACTER))
        {
            return Err((
                line,
                "this row is not valid UTF-8: save the file as \"CSV UTF-8\"".into(),
            ));
        }
        if let Some((whole, fraction)) = cells.time.split_once(',') {
            if header.separator == b',' || (fraction.len() == 3 && header.separator != b';') {
                return Err((
                    line,
                    format!(
                        "the comma in `{}` may separate thousands or decimals: write a plain number",
                        cells.time
                    ),
                ));
            }
            cells.time = format!("{whole}.{fraction}");
        }
        rows.push(cells);
    }
    Ok(rows)
}
