"""The precision of a pass. The GPU is simulated."""

import torch

from stopgrad.evaluation.forward import Forward


def test_cuda_computes_without_tf32_and_gets_its_default_back(monkeypatch):
    def precisions():
        return torch.backends.cudnn.conv.fp32_precision, torch.backends.cuda.matmul.fp32_precision

    monkeypatch.setattr(torch.Tensor, "to", lambda self, _: self)
    before, during = precisions(), []
    Forward(torch.device("cuda"))(lambda x: during.extend(precisions()) or x, torch.ones(1, 1, 2, 2))
    assert during == ["ieee", "ieee"]
    assert precisions() == before
    assert before[0] == "tf32"
