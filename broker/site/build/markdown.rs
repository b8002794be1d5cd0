//! Markdown to HTML: headings with the anchors that GitHub gives them, tables that fit a phone, and
//! the text of each part for the search.

use std::collections::BTreeMap;

use pulldown_cmark::{CodeBlockKind, Event, HeadingLevel, Options, Parser, Tag, TagEnd, html};

use crate::contents::Target;

/// A rendered page, without its layout.
pub(crate) struct Rendered {
    pub(crate) html: String,
    pub(crate) parts: Vec<Part>,
}

/// A heading and the text below it.
pub(crate) struct Part {
    pub(crate) level: HeadingLevel,
    /// The anchor.
    pub(crate) id: String,
    pub(crate) title: String,
    pub(crate) text: String,
}

/// Longer code in tables may be broken, so that the table fits.
const CODE_CHARS_MAX: usize = 22;

/// Renders a Markdown text. `target` resolves its links.
pub(crate) fn render(text: &str, target: &dyn Fn(&str) -> Target) -> Rendered {
    let mut writer = Writer {
        target,
        events: Vec::new(),
        parts: Vec::new(),
        anchors: BTreeMap::new(),
        heading: None,
        table: Table::default(),
        code: None,
        has_commands: false,
        is_source: false,
    };
    for event in Parser::new_ext(text, Options::ENABLE_TABLES) {
        writer.take(event);
    }
    let mut html = String::new();
    html::push_html(&mut html, writer.events.into_iter());
    Rendered {
        html,
        parts: writer.parts,
    }
}

/// The table that is being written.
#[derive(Default)]
struct Table {
    is_open: bool,
    is_head: bool,
    /// The texts of its first row.
    labels: Vec<String>,
    column: usize,
}

struct Writer<'a> {
    target: &'a dyn Fn(&str) -> Target,
    events: Vec<Event<'a>>,
    parts: Vec<Part>,
    /// How often each anchor has occurred.
    anchors: BTreeMap<String, u32>,
    /// Where the heading that is being written began.
    heading: Option<usize>,
    table: Table,
    /// The language tag of the current code block.
    code: Option<String>,
    /// Whether the previous block had commands, so that a text block is their output.
    has_commands: bool,
    /// Whether the current link points to a source file instead of a page.
    is_source: bool,
}

impl<'a> Writer<'a> {
    fn html(&mut self, text: impl Into<String>) {
        self.events.push(Event::Html(text.into().into()));
    }

    fn take(&mut self, event: Event<'a>) {
        let was_command = std::mem::take(&mut self.has_commands);
        match event {
            // HTML comments are only for readers of the source.
            Event::Html(_) | Event::InlineHtml(_) => {}
            Event::Start(Tag::HtmlBlock) | Event::End(TagEnd::HtmlBlock) => {}
            Event::Start(Tag::Heading { .. }) => self.start_heading(),
            Event::End(TagEnd::Heading(level)) => self.end_heading(level),
            Event::Start(Tag::Link { dest_url, .. }) => self.start_link(&dest_url),
            Event::End(TagEnd::Link) => {
                let end = if self.is_source { "</span>" } else { "</a>" };
                self.html(end);
            }
            Event::Start(Tag::Image {
                link_type,
                dest_url,
                title,
                id,
            }) => {
                // The site has no folders.
                let name = dest_url.rsplit('/').next().unwrap_or_default();
                let dest_url = name.to_owned().into();
                self.events.push(Event::Start(Tag::Image {
                    link_type,
                    dest_url,
                    title,
                    id,
                }));
            }
            Event::Start(Tag::CodeBlock(kind)) => self.start_code(&kind, was_command),
            Event::End(TagEnd::CodeBlock) => {
                self.has_commands = self.code.take().is_some_and(|mark| mark == "sh");
                self.html("</code></pre>\n");
            }
            Event::Text(text) => self.text(&text),
            Event::Code(code) => self.code(&code),
            event if self.cell(&event) => {}
            event => {
                if matches!(event, Event::SoftBreak | Event::End(_)) {
                    self.note(" ");
                }
                self.events.push(event);
            }
        }
    }

    /// Adds text to the search index.
    fn note(&mut self, text: &str) {
        let label = self.table.labels.last_mut();
        let part = match (label, self.parts.last_mut()) {
            // A table's header row is not worth indexing.
            (Some(label), _) if self.table.is_head => label,
            (_, None) => return,
            (_, Some(part)) if self.heading.is_some() => &mut part.title,
            (_, Some(part)) => &mut part.text,
        };
        part.push_str(text);
    }

    fn text(&mut self, text: &str) {
        self.note(text);
        match self.code.as_deref() {
            Some("sh" | "console") => self.html(with_comments(text)),
            _ => self.html(escaped(text)),
        }
    }

    fn code(&mut self, code: &str) {
        self.note(code);
        let text = escaped(code);
        let text = match self.table.is_open && code.len() > CODE_CHARS_MAX {
            true => breakable(&text),
            false => text,
        };
        self.html(format!("<code>{text}</code>"));
    }

    fn start_heading(&mut self) {
        self.parts.push(Part {
            level: HeadingLevel::H1,
            id: String::new(),
            title: String::new(),
            text: String::new(),
        });
        self.heading = Some(self.events.len());
    }

    fn end_heading(&mut self, level: HeadingLevel) {
        let start = self.heading.take().expect("a heading has begun");
        let part = self.parts.last_mut().expect("a part of its own");
        let anchor = anchor(&part.title);
        let count = self.anchors.entry(anchor.clone()).or_default();
        part.level = level;
        part.id = match *count {
            0 => anchor,
            count => format!("{anchor}-{count}"),
        };
        *count += 1;
        let id = &part.id;
        let (open, close) = match level {
            HeadingLevel::H1 => (format!("<h1 id=\"{id}\">"), "</h1>\n".to_owned()),
            _ => (
                format!("<{level} id=\"{id}\"><a href=\"#{id}\">"),
                format!("</a></{level}>\n"),
            ),
        };
        self.events.insert(start, Event::Html(open.into()));
        self.html(close);
    }

    fn start_link(&mut self, link: &str) {
        let target = (self.target)(link);
        self.is_source = matches!(target, Target::Source(_));
        self.html(match target {
            Target::Address(address) => format!("<a href=\"{}\">", escaped(&address)),
            Target::Source(path) => {
                format!(
                    "<span title=\"{}, in the source of Millrace\">",
                    escaped(&path)
                )
            }
        });
    }

    /// Starts a code block. It is focusable, so that keyboard users can scroll it.
    fn start_code(&mut self, kind: &CodeBlockKind<'_>, was_command: bool) {
        let mark = match kind {
            CodeBlockKind::Fenced(mark) => mark.to_string(),
            CodeBlockKind::Indented => String::new(),
        };
        let is_output = was_command && mark != "sh";
        let class = if is_output { "output" } else { mark.as_str() };
        self.html(format!("<pre class=\"{class}\" tabindex=\"0\"><code>"));
        self.code = Some(mark);
    }

    /// Writes a part of a table. Returns `false` if the event is not one.
    fn cell(&mut self, event: &Event<'_>) -> bool {
        let table = &mut self.table;
        let html = match event {
            Event::Start(Tag::Table(_)) => {
                *table = Table {
                    is_open: true,
                    ..Table::default()
                };
                "<table>\n".to_owned()
            }
            Event::Start(Tag::TableHead) => {
                table.is_head = true;
                "<thead><tr>".to_owned()
            }
            Event::End(TagEnd::TableHead) => {
                table.is_head = false;
                "</tr></thead>\n<tbody>\n".to_owned()
            }
            Event::Start(Tag::TableRow) => {
                table.column = 0;
                "<tr>".to_owned()
            }
            Event::End(TagEnd::TableRow) => "</tr>\n".to_owned(),
            Event::Start(Tag::TableCell) if table.is_head => {
                table.labels.push(String::new());
                "<th>".to_owned()
            }
            Event::Start(Tag::TableCell) => {
                let label = escaped(&table.labels[table.column]);
                table.column += 1;
                format!("<td data-label=\"{label}\">")
            }
            Event::End(TagEnd::TableCell) if !table.is_head => "</td>".to_owned(),
            // An empty cell is not a header cell.
            Event::End(TagEnd::TableCell) if table.labels.last().is_some_and(String::is_empty) => {
                self.events.pop();
                "<td></td>".to_owned()
            }
            Event::End(TagEnd::TableCell) => "</th>".to_owned(),
            Event::End(TagEnd::Table) => {
                table.is_open = false;
                "</tbody></table>\n".to_owned()
            }
            _ => return false,
        };

        if matches!(event, Event::End(TagEnd::TableCell)) && !self.table.is_head {
            self.note(" ");
        }
        self.html(html);
        true
    }
}

/// The anchor that GitHub gives a heading, so that links work in both places.
fn anchor(title: &str) -> String {
    let title = title.trim().to_lowercase();
    let kept = title.chars().filter_map(|letter| match letter {
        ' ' => Some('-'),
        '-' | '_' => Some(letter),
        _ => letter.is_alphanumeric().then_some(letter),
    });
    kept.collect()
}

/// The text with the special characters of HTML escaped.
pub(crate) fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '"' => escaped.push_str("&quot;"),
            letter => escaped.push(letter),
        }
    }
    escaped
}

/// Adds line-break opportunities between the parts of inline code.
fn breakable(code: &str) -> String {
    let code = code.replace('/', "/<wbr>").replace('_', "_<wbr>");
    code.replace(' ', " <wbr>").replace(',', ",<wbr>")
}

/// Shell commands as HTML, with their comments in `<i>`.
fn with_comments(commands: &str) -> String {
    let lines = commands.split('\n').map(|line| {
        let start = match line.starts_with("# ") {
            true => Some(0),
            false => line.find("  # ").map(|at| at + 2),
        };
        let (command, comment) = line.split_at(start.unwrap_or(line.len()));
        match comment {
            "" => escaped(command),
            _ => format!("{}<i>{}</i>", escaped(command), escaped(comment)),
        }
    });
    lines.collect::<Vec<_>>().join("\n")
}
