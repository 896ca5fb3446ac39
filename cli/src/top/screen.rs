//! Draws the view. Panels and columns that do not fit the window are left out.
//!
//! It uses only the terminal's own sixteen colours, so that light and dark themes both work.

use std::time::{Duration, Instant};

use bellwether::lock::HeldLock;
use ratatui::Frame;
use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::{Layout, Rect};
use ratatui::style::{Color, Style, Stylize as _};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Block, BorderType, Padding, Paragraph, RenderDirection, Row, Sparkline, Table, Wrap};

use super::activity::{Activity, History, Waits};
use super::lock_list::{LockList, rough_time};
use crate::held_locks::TITLES;
use crate::time;

/// The least widths of a tile and of a table of metrics.
const TILE_WIDTH: u16 = 19;
const TABLE_WIDTH: u16 = 39;

/// The most lines that problems can take.
const PROBLEM_LINES: u16 = 4;

/// All that the screen shows.
#[derive(Debug)]
pub(super) struct View {
    /// `None` without a store.
    pub(super) locks: Option<LockList>,
    /// `None` without an address.
    pub(super) metrics: Option<History>,
    pub(super) interval: Duration,
}

impl View {
    pub(super) fn draw(&mut self, frame: &mut Frame, now: Instant) {
        let Rect { width, height, .. } = frame.area();
        let problems = self.problems();
        let needed: usize = problems.iter().map(|line| line.width().div_ceil(usize::from(width.max(1)))).sum();
        let (tiles, tables, locks) = match (&self.metrics, &self.locks) {
            (None, _) => (0, Length(0), Fill(1)),
            (Some(_), None) => (6, Fill(1), Length(0)),
            (Some(_), Some(_)) => (if height >= 16 { 6 } else { 0 }, Length(if height >= 24 { height / 4 } else { 0 }), Fill(1)),
        };
        let parts =
            [Length(1), Length(cells(needed).min(PROBLEM_LINES)), Length(tiles), tables, locks, Length(u16::from(height >= 10))];
        let [header, warnings, tiles, tables, locks, footer] = frame.area().layout(&Layout::vertical(parts));
        frame.render_widget(self.header(), header);
        frame.render_widget(Paragraph::new(problems).red().wrap(Wrap { trim: false }), warnings);
        if let Some(history) = &self.metrics {
            side_by_side(frame, tiles, TILE_WIDTH, all_tiles(history), Tile::draw);
            side_by_side(frame, tables, TABLE_WIDTH, [caches(history), tenants(history), faults(history)], Ranking::draw);
        }
        if let Some(list) = &mut self.locks {
            draw_locks(frame, locks, list, self.interval, now);
        }
        frame.render_widget(self.footer(), footer);
    }

    fn header(&self) -> Line<'static> {
        let store = self.locks.as_ref().map(|list| ("store", list.store.clone()));
        let metrics = self.metrics.as_ref().map(|history| ("metrics", history.names.join(", ")));
        let facts = store.into_iter().chain(metrics).chain([("every", time::show(self.interval))]);
        let facts = facts.flat_map(|(title, fact)| [format!("   {title} ").dim(), text(&fact)]);
        std::iter::once(" bellwether top ".cyan().bold().reversed()).chain(facts).collect()
    }

    fn problems(&self) -> Vec<Line<'static>> {
        let store = self.locks.as_ref().and_then(LockList::fault).map(ToString::to_string);
        let all = store.into_iter().chain(self.metrics.iter().flat_map(History::problems));
        all.map(|problem| Line::from(vec![" ! ".bold(), text(&problem)])).collect()
    }

    fn footer(&self) -> Line<'static> {
        let mut hints = vec![(" q", "quit")];
        hints.push(if self.locks.is_some() { ("↑ ↓ PgUp PgDn", "scroll") } else { ("--store URL", "adds the held locks") });
        if self.metrics.is_none() {
            hints.push(("--metrics ADDRESS", "adds hit ratios, waits and tenants"));
        }
        hints.into_iter().flat_map(|(key, effect)| [key.bold(), format!(" {effect}   ").dim()]).collect()
    }
}

/// Draws as many of the panels as fit, from the first.
fn side_by_side<T, const N: usize>(frame: &mut Frame, area: Rect, least: u16, panels: [T; N], draw: fn(T, &mut Frame, Rect)) {
    let count = usize::from(area.width / least).clamp(1, N);
    for (panel, area) in panels.into_iter().zip(area.layout_vec(&Layout::horizontal(vec![Fill(1); count]))) {
        draw(panel, frame, area);
    }
}

/// Draws a frame, and returns the area within it.
fn framed(frame: &mut Frame, area: Rect, title: &str, remark: Option<String>) -> Rect {
    let mut block =
        Block::bordered().border_type(BorderType::Rounded).border_style(Color::DarkGray).padding(Padding::horizontal(1));
    block = block.title(format!(" {title} ").fg(Color::Reset).bold());
    if let Some(remark) = remark {
        block = block.title_bottom(Line::from(format!(" {remark} ").fg(Color::Reset).dim()).right_aligned());
    }
    frame.render_widget(&block, area);
    block.inner(area)
}

/// The past of a figure.
struct Graph {
    /// The newest is first.
    values: Vec<Option<f64>>,
    colour: Color,
    /// The value of a full bar; by default the largest that is shown.
    full: Option<f64>,
}

impl Graph {
    /// Zero is a thin line, and an interval without a figure is a gap.
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the height of a bar is small and positive")]
    fn draw(&self, frame: &mut Frame, area: Rect) {
        let shown = || self.values.iter().take(area.width.into());
        let full = self.full.unwrap_or_else(|| shown().flatten().copied().fold(f64::MIN_POSITIVE, f64::max));
        // A cell has eight steps. The last one stays free, so that graphs in adjacent rows do not touch.
        let steps = u32::from(area.height) * 8;
        let bars = shown().map(|value| value.map(|value| 1 + (value / full * f64::from(steps.saturating_sub(2))).round() as u64));
        let graph = Sparkline::default().data(bars).max(steps.into()).direction(RenderDirection::RightToLeft);
        frame.render_widget(graph.fg(self.colour), area);
    }
}

/// One figure, with a remark and a graph.
struct Tile {
    title: &'static str,
    figure: String,
    remark: String,
    graph: Graph,
}

impl Tile {
    fn draw(self, frame: &mut Frame, area: Rect) {
        let [head, graph] = framed(frame, area, self.title, None).layout(&Layout::vertical([Length(1), Fill(1)]));
        if self.figure.chars().count() + self.remark.len() < head.width.into() {
            frame.render_widget(Line::from(self.remark.dim()).right_aligned(), head);
        }
        frame.render_widget(self.figure.fg(self.graph.colour).bold(), head);
        self.graph.draw(frame, graph);
    }
}

fn all_tiles(history: &History) -> [Tile; 5] {
    let tile = |title, colour, figure: &dyn Fn(&Activity) -> Option<f64>, show: fn(f64) -> String, remark: Option<String>| Tile {
        title,
        figure: or_dash(history.now().and_then(figure), show),
        remark: remark.unwrap_or_default(),
        graph: Graph { values: history.graph(figure), colour, full: None },
    };
    let now = history.now();
    let waits = |title, colour, of: fn(&Activity) -> Waits| {
        tile(title, colour, &|activity| of(activity).p99, seconds, now.map(|now| per_second(of(now).count)))
    };
    let reads = now.map(|now| format!("of {}", per_second(now.reads.all)));
    let mut hits = tile("Hit ratio", Color::Green, &|activity| activity.reads.hit_ratio(), percent, reads);
    hits.graph.full = Some(1.0);
    let mut fallbacks = tile("Fallbacks", Color::Green, &|activity| Some(activity.fallbacks), per_second, None);
    if fallbacks.graph.values.iter().flatten().any(|rate| *rate > 0.0) {
        fallbacks.graph.colour = Color::Red;
    }
    let errors = now.map(|now| format!("failed {}", per_second(now.server_errors)));
    [
        hits,
        waits("Lock wait p99", Color::Yellow, |activity| activity.lock_waits),
        waits("Cache wait p99", Color::Magenta, |activity| activity.cache_waits),
        fallbacks,
        tile("HTTP requests", Color::Cyan, &|activity| Some(activity.requests), per_second, errors),
    ]
}

/// A table of names with figures and a graph each.
struct Ranking {
    title: &'static str,
    /// The titles of the columns of figures.
    columns: &'static [&'static str],
    rows: Vec<(String, Vec<Span<'static>>, Graph)>,
    /// What it says without rows.
    empty: &'static str,
}

impl Ranking {
    fn draw(self, frame: &mut Frame, area: Rect) {
        let hidden = self.rows.len().saturating_sub(area.height.saturating_sub(3).into());
        let area = framed(frame, area, self.title, (hidden > 0).then(|| "more in a taller window".to_owned()));
        if self.rows.is_empty() {
            return frame.render_widget(Paragraph::new(self.empty).dim().wrap(Wrap { trim: true }), area);
        }
        let figures: Vec<_> = self.columns.iter().map(|title| cells(title.len()).max(5)).collect();
        let names = cells(self.rows.iter().map(|(name, ..)| text(name).width()).max().unwrap_or_default());
        let free = area.width.saturating_sub(figures.iter().map(|width| width + 1).sum()).saturating_sub(names).saturating_sub(1);
        let [table, graphs] = area.layout(&Layout::horizontal([Fill(1), Length(free)]).spacing(u16::from(free > 0)));
        let row = |name: &str, figures: Vec<Span<'static>>| {
            Row::new(std::iter::once(text(name).into()).chain(figures.into_iter().map(Span::into_right_aligned_line)))
        };
        let mut rows = Vec::new();
        for ((name, figures, graph), line) in
            self.rows.into_iter().zip(graphs.rows().skip(1).map(Some).chain(std::iter::repeat(None)))
        {
            rows.push(row(&name, figures));
            if let Some(line) = line {
                graph.draw(frame, line);
            }
        }
        let widths = std::iter::once(Fill(1)).chain(figures.into_iter().map(Length));
        frame.render_widget(
            Table::new(rows, widths).header(row("", self.columns.iter().map(|title| title.dim()).collect())),
            table,
        );
    }
}

fn caches(history: &History) -> Ranking {
    let rows = history
        .now()
        .iter()
        .flat_map(|now| &now.caches)
        .map(|(name, reads)| {
            let values = history.graph(|past| named(&past.caches, name)?.hit_ratio());
            let figures = vec![count(reads.all).into(), or_dash(reads.hit_ratio(), percent).into()];
            (name.clone(), figures, Graph { values, colour: Color::Green, full: Some(1.0) })
        })
        .collect();
    let empty = if history.now().is_some() { "No cache has been read." } else { "" };
    Ranking { title: "Caches", columns: &["READS/S", "HITS"], rows, empty }
}

fn tenants(history: &History) -> Ranking {
    let rows = history
        .now()
        .iter()
        .flat_map(|now| &now.tenants)
        .map(|(name, usage)| {
            let values = history.graph(|past| Some(named(&past.tenants, name)?.cores));
            let figures = vec![count(usage.calls).into(), alarming(usage.refusals), percent(usage.cores).into()];
            (name.clone(), figures, Graph { values, colour: Color::Cyan, full: None })
        })
        .collect();
    let is_off = history.now().is_some() && !history.has_tenants();
    let empty = if is_off { "No tenant has metrics. `tenants` under [metrics] in the configuration turns them on." } else { "" };
    Ranking { title: "Busiest tenants", columns: &["CALLS/S", "REFUSED", "CPU"], rows, empty }
}

fn faults(history: &History) -> Ranking {
    let rate = |activity: &Activity, name: &str| activity.faults.get(name).copied().unwrap_or_default();
    let totals = history.fault_totals().into_iter().filter(|(_, total)| *total > 0.0);
    let mut faults: Vec<_> =
        totals.map(|(name, total)| (history.now().map_or(0.0, |now| rate(now, &name)), total, name)).collect();
    faults.sort_by(|one, other| other.0.total_cmp(&one.0).then(other.1.total_cmp(&one.1)));
    let rows = faults
        .into_iter()
        .map(|(now, total, name)| {
            let values = history.graph(|past| Some(rate(past, &name)));
            (name, vec![count(total).into(), alarming(now)], Graph { values, colour: Color::Red, full: None })
        })
        .collect();
    let empty = if history.now().is_some() { "None since the start." } else { "" };
    Ranking { title: "Fallbacks and faults", columns: &["TOTAL", "NOW/S"], rows, empty }
}

fn named<'a, T>(all: &'a [(String, T)], name: &str) -> Option<&'a T> {
    all.iter().find(|(known, _)| known == name).map(|(_, found)| found)
}

/// For each column of [`TITLES`], the least width of a window that has it.
const LOCK_COLUMNS: [u16; 8] = [0, 100, 40, 100, 120, 60, 0, 70];

/// The columns of [`TITLES`] that describe the lock, and are the same for all its holders.
const NAME: usize = 0;
const TYPE: usize = 1;
const WAITERS: usize = 6;

/// The column of the holder. Its texts can have any length, like the names.
const HOLDER: usize = 2;

fn draw_locks(frame: &mut Frame, area: Rect, list: &mut LockList, interval: Duration, now: Instant) {
    let (first, page) = list.page(area.height.saturating_sub(3).into());
    let (held, waiters) = (list.held().len(), list.held().iter().map(HeldLock::waiters).fold(0, u64::saturating_add));
    let title = match (list.scanned, list.fault()) {
        (Some(_), None) => format!("Held locks: {held}, waiters: {waiters}"),
        (_, Some(_)) if held > 0 => "Held locks, as last seen".to_owned(),
        _ => "Held locks".to_owned(),
    };
    let position = (page.len() < held).then(|| format!("{} to {} of {held}", first + 1, first + page.len()));
    let pause = list.scanned.filter(|(_, pause)| *pause > interval + Duration::from_secs(1)).map(|(ended, pause)| {
        let left = pause.checked_sub(now.saturating_duration_since(ended)).map(|left| left.max(Duration::from_secs(1)));
        left.map_or_else(
            || "scanning for new locks".to_owned(),
            |left| format!("next scan for new locks in {}", rough_time(left)),
        )
    });
    let remark = [pause, position].into_iter().flatten().reduce(|pause, position| format!("{pause} · {position}"));
    let inner = framed(frame, area, &title, remark);
    if held == 0 {
        let why = match (list.scanned, list.fault()) {
            (None, _) => "Scanning the store…",
            (_, Some(_)) => "Waiting for the store…",
            (_, None) => "No lock is held.",
        };
        return frame.render_widget(why.dim(), inner);
    }
    let columns: Vec<_> = (0..TITLES.len()).filter(|&column| area.width >= LOCK_COLUMNS[column]).collect();
    let aligned = |column, span: Span<'static>| if column > HOLDER + 1 { span.into_right_aligned_line() } else { span.into() };
    let rows = page.iter().flat_map(|rows| rows.iter().enumerate()).map(|(holder, row)| {
        Row::new(columns.iter().map(|&column| {
            let span = match column {
                NAME | TYPE | WAITERS if holder > 0 => Span::default(),
                NAME | WAITERS if row[WAITERS] != "0" => text(&row[column]).yellow().bold(),
                _ => text(&row[column]),
            };
            aligned(column, span)
        }))
    });
    let widths = columns.iter().map(|&column| {
        let widest = page.iter().flatten().map(|row| text(&row[column]).width()).fold(TITLES[column].len(), usize::max);
        // These two share the room that is left, by what they need.
        if [NAME, HOLDER].contains(&column) { Fill(cells(widest.min(40))) } else { Length(cells(widest)) }
    });
    let header = Row::new(columns.iter().map(|&column| aligned(column, TITLES[column].dim())));
    let style = if list.fault().is_some() { Style::new().dim() } else { Style::new() };
    frame.render_widget(Table::new(rows, widths).header(header).column_spacing(2).style(style), inner);
}

/// A text from outside this program, which must not act on the terminal. No window is as wide as its limit.
fn text(text: &str) -> Span<'static> {
    bellwether::printable::name(text).chars().take(1000).collect::<String>().into()
}

fn cells(count: usize) -> u16 {
    u16::try_from(count).unwrap_or(u16::MAX)
}

fn or_dash(value: Option<f64>, show: fn(f64) -> String) -> String {
    value.map_or_else(|| "-".to_owned(), show)
}

/// A count that should be 0.
fn alarming(value: f64) -> Span<'static> {
    if value > 0.0 { count(value).red().bold() } else { count(value).into() }
}

/// A count in at most five cells.
fn count(value: f64) -> String {
    let (value, unit) = match value {
        ..999.5 => (value, ""),
        ..999.5e3 => (value / 1e3, "k"),
        ..999.5e6 => (value / 1e6, "M"),
        _ => (value / 1e9, "G"),
    };
    format!("{}{unit}", rounded(value))
}

fn per_second(rate: f64) -> String {
    format!("{}/s", count(rate))
}

fn percent(share: f64) -> String {
    format!("{}%", rounded(share * 100.0))
}

fn seconds(time: f64) -> String {
    match time {
        ..999.5e-6 => format!("{:.0}µs", time * 1e6),
        ..999.5e-3 => format!("{}ms", rounded(time * 1e3)),
        _ => format!("{}s", rounded(time)),
    }
}

/// A number with one decimal while it is below 100.
fn rounded(value: f64) -> String {
    let digits = format!("{value:.*}", usize::from(value < 99.95));
    digits.strip_suffix(".0").unwrap_or(&digits).to_owned()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use bellwether::Runtime;
    use ratatui::Terminal;
    use ratatui::backend::TestBackend;
    use ratatui::buffer::Cell;

    use super::*;
    use crate::top::activity::tests::history;
    use crate::top::lock_list::Scroll;
    use crate::top::lock_reader::Reading;

    /// A view of thirty locks and one with a long name, with a row in each table.
    async fn view() -> View {
        let (locks, mut guards) = (Runtime::builder().build().await.unwrap().locks(), Vec::new());
        for name in (0..30).map(|n| format!("job-{n:02}")).chain(["鍵".repeat(170)]) {
            guards.push(locks.lock(&name).acquire().await.unwrap());
        }
        let mut list = LockList::new("redis://here".to_owned());
        list.update(Reading::Scan { held: locks.held_locks().await, ended: Instant::now(), pause: Duration::from_mins(1) });
        let page = "tenant_calls_total{tenant=\"shop\"} 5000; cache_reads_total{cache=\"pages\",outcome=\"hit\"} 1e308; \
                    fallbacks_total{kind=\"reconnect\"} 3; store_down{server=\"here\"} 1";
        View { locks: Some(list), metrics: Some(history(&[["ready 1"], [page]])), interval: Duration::from_secs(1) }
    }

    fn drawn(view: &mut View, width: u16, height: u16) -> String {
        let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
        terminal.draw(|frame| view.draw(frame, Instant::now())).unwrap();
        terminal.backend().buffer().content().iter().map(Cell::symbol).collect()
    }

    #[tokio::test]
    async fn screen_of_any_size_is_drawn_and_keeps_the_locks_longest() {
        let mut view = view().await;
        for width in [0, 1, 2, 3, 5, 8, 20, 39, 40, 80, 120, 400] {
            for height in [0, 1, 2, 3, 4, 6, 10, 16, 24, 60] {
                let screen = drawn(&mut view, width, height);
                assert!(width < 39 || height < 10 || screen.contains("job-00"), "{screen}");
            }
        }
    }

    #[tokio::test]
    async fn screen_scrolls_to_the_last_page_and_no_further() {
        let mut view = View { metrics: None, ..view().await };
        let steps = [
            (Scroll::Up, "1 to 10"),
            (Scroll::PageDown, "10 to 19"),
            (Scroll::End, "22 to 31"),
            (Scroll::Down, "22 to 31"),
            (Scroll::Up, "21 to 30"),
        ];
        for (scroll, position) in steps {
            view.locks.as_mut().unwrap().scroll(scroll);
            let screen = drawn(&mut view, 80, 15);
            assert!(screen.contains(&format!(" {position} of 31 ")), "{screen}");
        }
        assert_eq!(view.locks.unwrap().watched().first().unwrap().0, "job-20");
    }

    #[test]
    fn figures_are_short() {
        assert_eq!([0.0, 0.25, 12.0, 99.96, 999.6, 1234.0, 2.5e7].map(count), ["0", "0.2", "12", "100", "1k", "1.2k", "25M"]);
        assert_eq!([0.000_25, 0.012_34, 0.999_9, 33.55].map(seconds), ["250µs", "12.3ms", "1s", "33.5s"]);
    }
}
