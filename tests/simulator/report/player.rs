//! Operates the replay of a page, as a reader would.

use super::{browser::WIDTH, bundled_trace, synthetic, tab::Tab};
use ifrit_sim::report_page;
use serde_json::json;

const PHONE_WIDTH: u32 = 390;
const DOWN: &str = ".cell[data-state=down]";

fn seconds(tab: &mut Tab) -> f64 {
    tab.text("#clock").trim_end_matches(" s").parse().expect("the clock shows a number")
}

#[test]
#[ignore = "needs chromium"]
fn reader_follows_a_split_with_mouse_and_keyboard() {
    let page = report_page(&bundled_trace("split-sites", 12));
    for (width, chart) in [(WIDTH, "svg.wide"), (PHONE_WIDTH, "svg.narrow")] {
        let mut tab = Tab::open(&page, width);
        assert_eq!(tab.eval("document.documentElement.scrollWidth"), width);

        // The cut lasts from 20 to 63 s of 80 s.
        tab.drag("#time", 0.9, 0.1);
        assert_eq!(tab.count(".cell[data-state=live]"), 144);
        tab.drag(chart, 0.3, 0.6);
        assert!((40.0..50.0).contains(&seconds(&mut tab)));
        assert_eq!((tab.count(DOWN), tab.count(".cell [href='#failing']")), (72, 6));

        tab.click("[data-pair='7 2']");
        assert!(
            tab.text("#selection").ends_with("member 7 sees member 2 as down. Really: running.")
        );
        let timeline = tab.text("#timeline");
        assert!(
            timeline.contains("member 7 last heard from it") && !timeline.contains("member 3 is"),
            "{timeline}"
        );

        tab.press("ArrowLeft");
        assert!(tab.text(".current").contains("member 2 is down"));
        let removed_at = seconds(&mut tab);
        let link = tab.eval("document.getElementById('link').hash");

        tab.click("#previous");
        assert!(
            tab.text("#selection").contains("as accused") && tab.count("#ring .accusation") > 0
        );
        tab.press("ArrowRight");
        tab.click("#next");
        assert!(tab.text(".current").contains("end: cut between east"));

        tab.load(link.as_str().unwrap());
        assert_eq!((seconds(&mut tab), tab.count(".selected[data-pair='7 2']")), (removed_at, 1));

        tab.load("#t=78");
        tab.press(" ");
        tab.wait_for("document.getElementById('clock').value === '80.000 s'");
        assert_eq!((tab.text("#play"), tab.count(DOWN)), ("Play".into(), 0));
    }
}

#[test]
#[ignore = "needs chromium"]
fn ring_shows_a_false_accusation_with_its_rebuttal() {
    let trace = bundled_trace("liar", 10);
    let attack = &trace.bands[0];
    let attacker = attack.groups[0][0];

    let mut tab = Tab::open(&report_page(&trace), WIDTH);
    tab.load(&format!("#t={}", attack.from_s - 1.0));
    assert_eq!(tab.count("#ring path"), 0);

    tab.load(&format!("#t={}", attack.from_s + 0.9));
    assert!(tab.text("#ring .accusation").starts_with(&format!("member {attacker} accuses")));
    assert!(tab.text("#ring .rebuttal").ends_with(&format!("rebuts member {attacker}")));
}

#[test]
#[ignore = "needs chromium"]
fn page_of_1000_members_is_small_and_zooms_to_a_pair() {
    let trace = bundled_trace("crash", 1000);
    let page = report_page(&trace);
    assert!(page.len() < 5_000_000 && trace.playback.caveats.is_empty(), "{} bytes", page.len());

    let mut tab = Tab::open(&page, WIDTH);
    assert!(tab.count(".cell") < 40 * 40);

    // Two clicks zoom in to single members, and the third selects a pair.
    for _ in 0..3 {
        tab.click(DOWN);
    }
    let selection = tab.text("#selection");
    assert!(selection.ends_with("as down. Really: crashed or stopped."), "{selection}");
    assert!(tab.text("#timeline").contains("not rebutted"));
}

#[test]
#[ignore = "needs chromium"]
fn hostile_text_stays_text() {
    let mut tab = Tab::open(&report_page(&synthetic::trace()), WIDTH);
    assert!(tab.text("#timeline").contains(synthetic::HOSTILE));
    assert_eq!(tab.eval("document.images.length"), 0);
}

#[test]
#[ignore = "needs chromium"]
fn verdict_and_charts_need_no_script() {
    let mut tab = Tab::open(&report_page(&synthetic::trace()), WIDTH);
    tab.call("Emulation.setScriptExecutionDisabled", json!({ "value": true }));
    tab.load("");

    let counts = [".verdict", ".story", "svg.wide", "button"].map(|selector| tab.count(selector));
    assert_eq!(counts, [1, 1, 1, 0]);
}
