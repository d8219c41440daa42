//! Builds a heat map in which rows are groups of members and columns are time intervals.

use super::{
    HeatMap,
    bins::{Bins, Merge},
};

/// Maximum number of rows, which keeps each row at least three pixels high.
const ROWS: usize = 100;
/// Maximum number of columns.
const COLUMNS: usize = 240;

#[derive(Debug)]
pub(super) struct HeatMapBuilder {
    members: usize,
    members_per_row: usize,
    /// Per-mille values, indexed by column and then by row.
    columns: Bins<Vec<u16>>,
}

impl HeatMapBuilder {
    pub(super) fn new(members: usize) -> Self {
        let members_per_row = members.div_ceil(ROWS).max(1);
        Self { members, members_per_row, columns: Bins::new(COLUMNS) }
    }

    /// Adds one second of data: the number of view errors for each member.
    pub(super) fn push(&mut self, wrong: &[u32]) {
        let cells = wrong.chunks(self.members_per_row).map(|row| self.cell(row)).collect();
        self.columns.push(cells);
    }

    /// Returns a row's view error rate, per mille, rounded up so that a single error is visible.
    fn cell(&self, row: &[u32]) -> u16 {
        let wrong: u64 = row.iter().map(|wrong| u64::from(*wrong)).sum();
        let pairs = (row.len() * self.members.saturating_sub(1)).max(1) as u64;
        u16::try_from((wrong * 1000).div_ceil(pairs).min(1000)).expect("value is at most 1000")
    }

    pub(super) fn finish(self) -> HeatMap {
        let rows = self.members.div_ceil(self.members_per_row);
        let (columns, width_s) = self.columns.finish();
        let row = |row: usize| columns.iter().map(|column| column[row]).collect();
        HeatMap {
            members_per_row: self.members_per_row,
            column_s: width_s as f64,
            cells: (0..rows).map(row).collect(),
        }
    }
}

impl Merge for Vec<u16> {
    fn merge(&mut self, later: &Self, _: u64, _: u64) {
        for (own, later) in self.iter_mut().zip(later) {
            *own = (*own).max(*later);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn single_view_error_is_visible_at_any_run_size() {
        for (members, seconds) in
            [(1, 1), (7, 240), (100, 241), (101, 482), (1000, 3600), (10_000, 961)]
        {
            let mut map = HeatMapBuilder::new(members);
            let wrong_second = seconds / 3;
            for second in 0..seconds {
                let mut wrong = vec![0; members];
                wrong[members / 2] = u32::from(second == wrong_second && members > 1);
                map.push(&wrong);
            }
            let heat = map.finish();
            assert!(
                heat.cells.len() <= ROWS && heat.cells[0].len() <= COLUMNS,
                "{members} {seconds}"
            );
            let columns = (seconds as f64 / heat.column_s).ceil();
            assert_eq!(
                heat.cells[0].len() as f64,
                columns,
                "{members} {seconds}: columns cover the whole run"
            );
            let lit: Vec<_> = (0..heat.cells.len())
                .flat_map(|row| (0..heat.cells[row].len()).map(move |column| (row, column)))
                .filter(|(row, column)| heat.cells[*row][*column] > 0)
                .collect();
            let column = (wrong_second as f64 / heat.column_s) as usize;
            let expected = (members > 1).then_some((members / 2 / heat.members_per_row, column));
            assert_eq!(lit, Vec::from_iter(expected), "{members} {seconds}");
        }
    }

    #[test]
    fn completely_wrong_view_saturates_cell() {
        let mut map = HeatMapBuilder::new(5);
        map.push(&[4, 2, 0, 0, 0]);
        assert_eq!(map.finish().cells, [[1000], [500], [0], [0], [0]]);
    }
}
