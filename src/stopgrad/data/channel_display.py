"""How the channels of images are shown to people. No encoder ever sees this.

Shapes: C channels, H W pixels, P sampled pixels.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

import numpy as np
from numpy.typing import NDArray

from stopgrad.data.decoding.formats.raster import Pixels

RED, GREEN, BLUE, WHITE = "#ff0000", "#00ff00", "#0000ff", "#ffffff"
SKY, CYAN, YELLOW, ORANGE, MAGENTA = "#0060ff", "#00ffff", "#ffff00", "#ff8000", "#ff00ff"
"""Pure blue is too dark to show a stain, so `SKY` stands in for it."""
LEVELS = (0.0, 255.0)
_PALETTES = {
    1: (WHITE,),
    2: (GREEN, MAGENTA),
    3: (RED, GREEN, BLUE),
    4: (SKY, GREEN, RED, MAGENTA),
    5: (SKY, GREEN, CYAN, RED, MAGENTA),
    6: (SKY, CYAN, GREEN, YELLOW, RED, MAGENTA),
    7: (SKY, CYAN, GREEN, YELLOW, ORANGE, RED, MAGENTA),
}
"""The colours of so many channels. Instruments mostly number them by rising wavelength. The five suit Cell
Painting: DNA, ER, RNA, actin and mitochondria."""
_STAINS = {
    SKY: "dapi|hoechst|dna|nuclei|nucleus|405",
    GREEN: "e?gfp|fitc|488|green",
    RED: "rfp|mcherry|tritc|dsred|cy3|txred|texas ?red|555|561|568|594|red",
    MAGENTA: "cy5|640|647|far ?red",
    BLUE: "blue",
    CYAN: "e?cfp",
    YELLOW: "e?yfp",
    WHITE: "bf|bright ?field|phase|dic",
}
_DARK, _BRIGHT, _SATURATED = 0.05, 0.995, 0.02
"""The quantiles of a channel that become black and its full colour, and the share of the pixels at which the
channels together may exceed what a screen shows."""
_NARROWEST = 16
"""Fewest levels in a measured range. An empty channel would otherwise show its noise."""


@dataclass(frozen=True)
class Channel:
    """One channel, whose values from ``low`` to ``high`` are shown from black to its ``colour``.

    Attributes:
        key: what the files or the settings call it, or else its number in the files.
        span: the values that the encoder reads as 0 and 255. Nothing outside them can be shown.
    """

    key: str
    name: str
    colour: str
    low: float = LEVELS[0]
    high: float = LEVELS[1]
    is_on: bool = True
    span: tuple[float, float] = LEVELS

    @property
    def rgb(self) -> list[int]:
        """The red, green and blue of its colour, from 0 to 255."""
        return list(bytes.fromhex(self.colour[1:]))

    def light(self, pixels: Pixels) -> NDArray[np.float32]:
        """Return red, green and blue (..., 3) from 0 to 255 for its pixels."""
        brightness = (np.linspace(*self.span, 256) - self.low) / (self.high - self.low)
        colours = np.outer(brightness.clip(0, 1), self.rgb)
        return colours.astype(np.float32).take(pixels, 0)

    def between(self, low: float, high: float) -> "Channel":
        """Return the same with the range between two levels from 0 to 255."""
        black, white = self.span
        digits = max(0, int(np.ceil(-np.log10((white - black) / 255))))
        low, high = (round(float(black + level * (white - black) / 255), digits) for level in (low, high))
        return replace(self, low=low, high=high)


@dataclass(frozen=True)
class ChannelDisplay:
    """The ``channels`` of a folder. All its images get the same ranges, so that they can be compared."""

    channels: tuple[Channel, ...]

    @property
    def is_plain(self) -> bool:
        """Whether these are grey or colour pictures, shown as they are."""
        colours = tuple(one.colour for one in self.channels if one.is_on and (one.low, one.high) == one.span)
        return len(self.channels) in (1, 3) and colours == _PALETTES[len(self.channels)]

    def composed(self, pixels: Pixels) -> Pixels:
        """Add up the light of the channels (C, H, W) that are on: (H, W, 3)."""
        light = np.full((*pixels.shape[1:], 3), 0.5, np.float32)
        for channel, own in zip(self.channels, pixels, strict=True):
            if channel.is_on:
                light += channel.light(own)
        return light.clip(max=255).astype(np.uint8)

    def changed(self, chosen: Mapping[str, Mapping[str, Any]]) -> "ChannelDisplay":
        """Return the same with the fields that a person has chosen for some keys."""
        return ChannelDisplay(tuple(replace(one, **chosen.get(one.key, {})) for one in self.channels))

    def fitted(self, sample: Pixels) -> "ChannelDisplay":
        """Return the same with ranges that suit some pixels (C, P) of the folder."""
        lows, highs = np.quantile(sample, (_DARK, _BRIGHT), axis=1)
        lows = lows.clip(max=255 - _NARROWEST)
        widths = (highs - lows).clip(min=_NARROWEST)
        alone = map(Channel.between, self.channels, lows, lows + widths)
        # channels that are bright in the same places would add up to white
        light = sum(one.light(own) for one, own in zip(alone, sample, strict=True) if one.is_on)
        excess = np.quantile(light, 1 - _SATURATED, axis=0) / 255
        widths *= [max(1, *(excess * one.rgb / 255)) for one in self.channels]
        return ChannelDisplay(tuple(map(Channel.between, self.channels, lows, lows + widths)))


def usual_display(
    keys: Sequence[str], names: Sequence[str], spans: Sequence[tuple[float, float]]
) -> ChannelDisplay:
    """Return channels with their whole ranges. Well-known stains get their usual colours.

    Of more channels than colours can tell apart, three are on: as blue, green and red.

    >>> [one.colour for one in usual_display("12", ["GFP", "DAPI"], [LEVELS] * 2).channels]
    ['#00ff00', '#0060ff']
    """
    count, most = len(keys), _PALETTES[max(_PALETTES)]
    if count in _PALETTES:
        on = dict(enumerate(_colours(names)))
    else:
        on = {(2 * third + 1) * count // 6: colour for third, colour in enumerate((BLUE, GREEN, RED))}
    return ChannelDisplay(
        tuple(
            Channel(key, name, on.get(at, most[at % len(most)]), *span, at in on, span)
            for at, (key, name, span) in enumerate(zip(keys, names, spans, strict=True))
        )
    )


def colour_of_stain(name: str) -> str | None:
    """Return the colour in which a channel of this name is usually shown, if any.

    >>> colour_of_stain("w1_Hoechst33342"), colour_of_stain("Far red"), colour_of_stain("infrared")
    ('#0060ff', '#ff00ff', None)
    """
    found = (
        (match.start(), colour)
        for colour, stains in _STAINS.items()
        if (match := re.search(rf"(?<![a-z])(?:{stains})(?![a-z])", name.lower()))
    )
    return min(found, default=(0, None))[1]


def _colours(names: Sequence[str]) -> list[str]:
    """Give each channel another colour. Those of unknown names get what the stains have left."""
    colours = list[str | None]()
    for colour in map(colour_of_stain, names) if len(names) > 1 else [None]:
        colours.append(None if colour in colours else colour)
    taken = {*colours, *((SKY, BLUE) if {SKY, BLUE} & set(colours) else ())}
    free = (one for one in dict.fromkeys(_PALETTES[len(names)] + _PALETTES[7]) if one not in taken)
    return [colour or next(free) for colour in colours]
