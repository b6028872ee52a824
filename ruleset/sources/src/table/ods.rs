//! Reads the `content.xml` of an OpenDocument spreadsheet as a stream.
//!
//! calamine expands repeated rows and columns in memory, so one distant cell would cost it gigabytes.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::io::{BufReader, Read};

use cairn_ruleset::data::{CellKind, Grid, Problem, SOURCE_BYTES_MAX};
use quick_xml::XmlVersion;
use quick_xml::escape::resolve_xml_entity;
use quick_xml::events::{BytesStart, Event};

use super::workbook::{Sheets, format_number, unreadable};

/// Maximum number of non-empty cells per row. The lower limit of [`Grid`] usually applies first.
const ROW_CELLS_MAX: usize = 1 << 16;

/// Consecutive equal cells of a row.
struct Run {
    column: usize,
    count: usize,
    kind: CellKind,
    text: String,
    /// Whether a number is shown with commas between its thousands.
    is_grouped: bool,
}

struct Parser<'a, R> {
    file: &'a str,
    xml: quick_xml::Reader<BufReader<R>>,
}

/// Adds the selected sheets to `sheets`.
pub(super) fn read(content: impl Read, sheets: &mut Sheets<'_>) -> Result<(), Problem> {
    let mut parser =
        Parser { file: sheets.file, xml: quick_xml::Reader::from_reader(BufReader::new(content)) };
    parser.xml.config_mut().expand_empty_elements = true;
    let (mut buffer, mut style, mut hidden_styles) = (Vec::new(), None, BTreeSet::new());
    loop {
        let element = match parser.next(&mut buffer)? {
            Event::Start(element) => element,
            Event::End(end) if end.name().as_ref() == "office:spreadsheet" => return Ok(()),
            _ => continue,
        };
        let attribute = |name| parser.attribute(&element, name);
        match element.name().as_ref() {
            "style:style" => style = attribute("style:name")?,
            "style:table-properties" if attribute("table:display")?.as_deref() == Some("false") => {
                hidden_styles.extend(style.take());
            }
            "table:table" => {
                let is_hidden = attribute("table:style-name")?
                    .is_some_and(|name| hidden_styles.contains(&name));
                match sheets.start(&attribute("table:name")?.unwrap_or_default(), !is_hidden)? {
                    Some(grid) => sheets.add(parser.table(grid)?)?,
                    None => parser.skip(&element)?,
                }
            }
            "table:dde-links" => parser.skip(&element)?,
            _ => {}
        }
    }
}

impl<R: Read> Parser<'_, R> {
    fn damaged(&self, error: impl Into<Box<dyn std::error::Error>>) -> Problem {
        unreadable(self.file, cairn_template::document::xml::describe(&*error.into()))
    }

    fn next<'b>(&mut self, buffer: &'b mut Vec<u8>) -> Result<Event<'b>, Problem> {
        buffer.clear();
        match self.xml.read_event_into(buffer).map_err(|error| self.damaged(error))? {
            Event::Eof => Err(self.damaged("it has no complete spreadsheet")),
            event => Ok(event),
        }
    }

    fn skip(&mut self, element: &BytesStart<'_>) -> Result<(), Problem> {
        let skipped = self.xml.read_to_end_into(element.name(), &mut Vec::new());
        skipped.map(|_| ()).map_err(|error| self.damaged(error))
    }

    fn attribute(&self, element: &BytesStart<'_>, name: &str) -> Result<Option<String>, Problem> {
        let found = element.try_get_attribute(name).map_err(|error| self.damaged(error))?;
        let value =
            found.map(|one| one.normalized_value(XmlVersion::Implicit1_0).map(Cow::into_owned));
        value.transpose().map_err(|error| self.damaged(error))
    }

    fn count(&self, text: Option<&str>) -> Result<u32, Problem> {
        text.map_or(Ok(1), str::parse).map_err(|_| self.damaged("a repeat count is not a number"))
    }

    fn table(&mut self, mut grid: Grid) -> Result<Grid, Problem> {
        let (mut buffer, mut first) = (Vec::new(), 1_u32);
        loop {
            match self.next(&mut buffer)? {
                Event::Start(row) if row.name().as_ref() == "table:table-row" => {
                    let count =
                        self.count(self.attribute(&row, "table:number-rows-repeated")?.as_deref())?;
                    let end =
                        first.checked_add(count).ok_or_else(|| self.damaged("too many rows"))?;
                    let runs = self.row()?;
                    for number in (first..end).take_while(|_| !runs.is_empty()) {
                        grid.start_row(number, number);
                        for Run { column, count, kind, text, is_grouped } in &runs {
                            (0..*count).try_for_each(|at| grid.push(column + at, *kind, text))?;
                            if *is_grouped {
                                (0..*count)
                                    .for_each(|at| grid.mark_grouped(number, (column + at) as u32));
                            }
                        }
                    }
                    first = end;
                }
                Event::Start(shapes) if shapes.name().as_ref() == "table:shapes" => {
                    self.skip(&shapes)?
                }
                Event::End(end) if end.name().as_ref() == "table:table" => return Ok(grid),
                _ => {}
            }
        }
    }

    /// The cells that have a value, up to the end of the row.
    fn row(&mut self) -> Result<Vec<Run>, Problem> {
        let (mut buffer, mut runs) = (Vec::new(), Vec::new());
        let (mut column, mut bytes_left) = (0, SOURCE_BYTES_MAX);
        loop {
            match self.next(&mut buffer)? {
                Event::Start(cell) => {
                    let run = self.cell(&cell, column, &mut bytes_left)?;
                    column += run.count;
                    if !run.text.is_empty() && run.count > 0 {
                        runs.push(run);
                    }
                    if runs.len() > ROW_CELLS_MAX {
                        return Err(
                            self.damaged(format!("a row has more than {ROW_CELLS_MAX} cells"))
                        );
                    }
                }
                Event::End(_) => return Ok(runs),
                _ => {}
            }
        }
    }

    fn cell(
        &mut self,
        cell: &BytesStart<'_>,
        column: usize,
        bytes_left: &mut usize,
    ) -> Result<Run, Problem> {
        let (mut count, mut value, mut has_formula, mut has_type, mut is_error) =
            (1, None, false, false, false);
        for attribute in cell.attributes().with_checks(false) {
            let attribute = attribute.map_err(|error| self.damaged(error))?;
            let text = attribute
                .normalized_value(XmlVersion::Implicit1_0)
                .map_err(|error| self.damaged(error))?;
            match attribute.key.as_ref() {
                "table:number-columns-repeated" => count = self.count(Some(&text))?,
                "table:formula" => has_formula = true,
                "office:value-type" | "calcext:value-type" => {
                    has_type = true;
                    is_error |= text == "error";
                }
                "office:value" => {
                    let parsed = text.parse().map_err(|_| self.damaged("a number is malformed"))?;
                    value = Some((CellKind::Number, format_number(parsed)));
                }
                "office:boolean-value" => value = Some((CellKind::Bool, text.to_lowercase())),
                "office:date-value" | "office:time-value" => {
                    value = Some((CellKind::Date, text.into_owned()))
                }
                "office:string-value" => value = Some((CellKind::Text, text.into_owned())),
                _ => {}
            }
        }
        let displayed = self.paragraphs(bytes_left)?;
        let is_grouped = displayed.contains(',')
            && matches!(&value, Some((CellKind::Number, text)) if displayed.trim().replace(',', "") == *text);
        let (kind, text) = match value {
            _ if is_error && displayed.trim().is_empty() => (CellKind::Error, "#VALUE!".to_owned()),
            _ if is_error => (CellKind::Error, displayed),
            Some(value) => value,
            // LibreOffice saves a formula whose result is "" without a type, but with an empty paragraph.
            None if has_formula && !has_type && displayed.is_empty() => {
                (CellKind::Formula, "=".to_owned())
            }
            None => (CellKind::Text, displayed),
        };
        Ok(Run { column, count: count as usize, kind, text: text.trim().to_owned(), is_grouped })
    }

    /// The text up to the end of the cell, with a line break after each paragraph, without comments and shapes.
    fn paragraphs(&mut self, bytes_left: &mut usize) -> Result<String, Problem> {
        let (mut buffer, mut text, mut depth) = (Vec::new(), String::new(), 0_usize);
        loop {
            let (piece, count): (Cow<'_, str>, u32) = match self.next(&mut buffer)? {
                Event::Start(element) => {
                    let piece = match element.name().as_ref() {
                        "text:s" => (
                            " ".into(),
                            self.count(self.attribute(&element, "text:c")?.as_deref())?,
                        ),
                        "text:tab" => ("\t".into(), 1),
                        "text:line-break" => ("\n".into(), 1),
                        name if name.starts_with("text:") => ("".into(), 0),
                        _ => {
                            self.skip(&element)?;
                            continue;
                        }
                    };
                    depth += 1;
                    piece
                }
                Event::End(_) if depth == 0 => return Ok(text),
                Event::End(_) => {
                    depth -= 1;
                    ("\n".into(), (depth == 0).into())
                }
                Event::Text(piece) if depth > 0 => (piece.xml10_content(), 1),
                Event::CData(piece) => (piece.xml10_content(), 1),
                Event::GeneralRef(entity) => {
                    match entity.resolve_char_ref().map_err(|error| self.damaged(error))? {
                        Some(c) => (c.to_string().into(), 1),
                        None => (
                            resolve_xml_entity(&entity)
                                .ok_or_else(|| self.damaged("unknown entity"))?
                                .into(),
                            1,
                        ),
                    }
                }
                _ => continue,
            };
            let left = bytes_left.checked_sub(piece.len() * count as usize);
            *bytes_left = left.ok_or_else(|| {
                self.damaged(format!("a row has more than {SOURCE_BYTES_MAX} bytes"))
            })?;
            (0..count).for_each(|_| text.push_str(&piece));
        }
    }
}
