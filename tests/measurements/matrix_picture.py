"""Draws the results of fault_matrix.py as an SVG picture, with one square for each cell."""

TITLES = {
    "calm": "one fault",
    "restart": "after a restart",
    "throttle": "old throttle",
    "drain": "during a drain",
    "acks=1": "with acks=1",
    "lag": "lagging follower",
    "zones": "two uneven zones",
    "two brokers": "two brokers",
    "bursts": "bursts of acks=1",
    "pair": "two faults",
}
COLOURS = {"better than Kafka alone": "#5aa9e6", "equal": "#dfe3e8", "worse": "#d9480f"}
SQUARE = 16
LEFT = 180
COLUMN = 104
DURATIONS_S = [1, 5, 20, None]


def text(x, y, words, style=""):
    return f'<text x="{x}" y="{y}" {style}>{words}</text>'


def square(x, y, colour, stays_out=False):
    dot = f'<circle cx="{x + 7}" cy="{y + 7}" r="3"/>' if stays_out else ""
    return f'<rect x="{x}" y="{y}" width="14" height="14" rx="2" fill="{colour}"/>{dot}'


def grid(top, title, row_height, squares):
    """`squares` has the row, the column, the place inside of them and the look of each. Returns the shapes and their bottom."""
    rows = list(dict.fromkeys(row for row, *_ in squares))
    columns = list(dict.fromkeys(column for _, column, *_ in squares))
    shapes = [text(16, top, title, 'font-weight="bold"')]
    top += 34
    shapes += [text(LEFT + COLUMN * index, top - 8, name, 'font-size="11"') for index, name in enumerate(columns)]
    shapes += [text(16, top + row_height * index + 11, name) for index, name in enumerate(rows)]
    for row, column, (across, down), look in squares:
        shapes.append(square(LEFT + COLUMN * columns.index(column) + SQUARE * across, top + row_height * rows.index(row) + SQUARE * down, *look))
    return shapes, top + row_height * len(rows)


def draw(results, clear_difference_s):
    better, equal, worse = COLOURS.values()
    singles, pairs = [], []
    for result in results:
        colour = worse if result.extra_s > clear_difference_s else better if result.extra_s < -clear_difference_s else equal
        look = (colour, result.stays_out())
        names = [fault.kind.replace(" {}", "") for fault in result.cell.faults]
        last = result.cell.faults[-1]
        if result.cell.family == "pair":
            pairs.append((*names, (2 * (last.at_s == 20) + (last.lasts_s is None), last.broker == 1), look))
        elif result.cell.family in TITLES:
            singles.append((names[0], TITLES[result.cell.family], (DURATIONS_S.index(last.lasts_s), 0), look))

    shapes, bottom = grid(24, "One fault, which lasts 1 s, 5 s, 20 s and for good", SQUARE + 2, singles)
    more, bottom = grid(bottom + 30, "A lasting fault (row), then a second one (column)", 2 * SQUARE + 8, pairs)
    shapes += more
    shapes.append(text(16, bottom + 12, "The second fault, from left to right: after 2 s for 5 s, after 2 s for good, after 20 s for 5 s, "
                                        "after 20 s for good. Upper line: on another broker. Lower line: on the same one."))

    legend = [(name, colour, False) for name, colour in COLOURS.items()] + [("a partition stays out", "#fff", True)]
    for index, (name, *look) in enumerate(legend):
        shapes += [square(400 + 180 * index, 13, *look), text(422 + 180 * index, 24, name)]

    head = f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 1130 {bottom + 30}" font-family="Arial, sans-serif" font-size="12">'
    return "\n".join([head, '<rect width="100%" height="100%" fill="#fff"/>', *shapes, "</svg>\n"])
