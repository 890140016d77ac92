"""The exact search by cosine, in bounded memory. Shapes: Q queries, N vectors of the bank, k neighbours."""

import torch
from torch import Tensor
from torch.nn.functional import normalize

QUERIES_AT_ONCE = 1024
BANK_AT_ONCE = 16_384
GROUP = 32
"""Number of consecutive images of the bank in a group. Groups are compared first, by their best image."""


def nearest(
    queries: Tensor, bank: Tensor, count: int, *, exclude: Tensor | None = None, units: bool = False
) -> tuple[Tensor, Tensor]:
    """Return the cosines and the rows (Q, k) of the nearest vectors, the best first, on the queries' device.

    Ties go to the lower row. ``exclude`` (Q,) names a row that each query must rank last, such as its own.
    With ``units``, the vectors are taken to have length 1 already.
    """

    def directions(vectors: Tensor) -> Tensor:
        vectors = vectors.to(queries.device).float()
        return vectors if units else normalize(vectors)

    count = min(count, len(bank))
    keys = torch.full((len(queries), count), torch.iinfo(torch.int64).min, device=queries.device)
    for start in range(0, len(bank), BANK_AT_ONCE):
        part = directions(bank[start : start + BANK_AT_ONCE])
        for first in range(0, len(queries), QUERIES_AT_ONCE):
            some = slice(first, first + QUERIES_AT_ONCE)
            cosines = directions(queries[some]) @ part.T
            if exclude is not None:
                rows = torch.arange(start, start + len(part), device=queries.device)
                cosines.masked_fill_(exclude[some, None] == rows, -torch.inf)
            cosines, columns = _candidates(cosines, count)
            keys[some] = torch.cat([keys[some], _pack(cosines, columns + start)], dim=1).topk(count).values
    return _unpack(keys)


def _candidates(similarities: Tensor, k: int) -> tuple[Tensor, Tensor]:
    """Choose entries (Q, C) of each row of (Q, N), including the k nearest. Return them and their columns.

    All entries come from the k groups with the best nearest entry; ties go to the first group. No other entry
    can be among the k nearest, since each of these groups has a nearer one. So keys are needed for a few
    entries only, which takes a sixth of the time.
    """
    groups = similarities.shape[1] // GROUP
    if groups <= k:
        return similarities, torch.arange(similarities.shape[1], device=similarities.device)[None]
    split = groups * GROUP
    grouped = similarities[:, :split].unflatten(1, (groups, GROUP))
    order = torch.arange(groups, device=similarities.device)[None]
    chosen = _unpack(_pack(grouped.amax(dim=2), order).topk(k, dim=1).values)[1]
    inside = grouped.gather(1, chosen[:, :, None].expand(-1, -1, GROUP)).flatten(1)
    within = torch.arange(GROUP, device=similarities.device)
    columns = (chosen[:, :, None] * GROUP + within).flatten(1)
    rest = torch.arange(split, similarities.shape[1], device=similarities.device)
    return (
        torch.cat([inside, similarities[:, split:]], dim=1),
        torch.cat([columns, rest.expand(len(columns), -1)], dim=1),
    )


def _pack(similarities: Tensor, index: Tensor) -> Tensor:
    # One int64 per pair. The upper half holds the float's bits, changed so that they sort as integers; the
    # lower half holds the complement of the bank index. All keys differ, so that top-k has no ties, which
    # devices could break differently.
    bits = (similarities + 0.0).view(torch.int32)  # + 0.0: no negative zero
    ordered = bits ^ ((bits >> 31) & 0x7FFFFFFF)
    return (ordered.long() << 32) | (0xFFFFFFFF - index)


def _unpack(keys: Tensor) -> tuple[Tensor, Tensor]:
    ordered = (keys >> 32).int()
    bits = ordered ^ ((ordered >> 31) & 0x7FFFFFFF)
    return bits.view(torch.float32), 0xFFFFFFFF - (keys & 0xFFFFFFFF)
