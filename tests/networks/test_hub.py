"""Downloads by Hugging Face's own client, from a hub on this machine."""

import hashlib
import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import PureWindowsPath
from types import SimpleNamespace

import pytest
import timm
import torch
import transformers
from huggingface_hub import constants
from safetensors.torch import save

from stopgrad.errors import UsageError
from stopgrad.networks import hub as ours
from stopgrad.networks.encoders import EncoderSettings, build_encoder
from stopgrad.networks.hub import about, locate
from stopgrad.networks.weight_files import INDEXES, file_in, read_weights
from stopgrad.networks.weights import timm_weights


def model_of(value):
    return {"config.json": b"{}", "model.safetensors": save({"w": torch.tensor(value)})}


def weights_of(source):
    return read_weights(file_in(locate(source)))


@pytest.fixture
def hub(tmp_path, monkeypatch):
    """``models`` is name -> revision -> file -> bytes. (status, code of the error) can replace each level."""
    state = SimpleNamespace(models={}, sent=[], asked=[])

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            state.asked.append(self.path)
            model, _, rest = self.path[1:].partition("/resolve/")
            revision, _, file = rest.partition("/")
            found = state.models
            for key, what in ((model, "Repo"), (revision, "Revision"), (file, "Entry")):
                found = found if isinstance(found, tuple) else found.get(key, (404, f"{what}NotFound"))
            status, code, body = (*found, b"") if isinstance(found, tuple) else (200, "", found)
            self.send_response(status)
            self.send_header("X-Error-Code", code)
            self.send_header("X-Repo-Commit", hashlib.sha1(revision.encode()).hexdigest())
            self.send_header("ETag", hashlib.sha1(body).hexdigest())
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            if self.command == "GET" and body:
                state.sent.append(file)
                self.wfile.write(body)

        do_HEAD = do_GET

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        address = f"http://127.0.0.1:{server.server_port}"
        template = constants.HUGGINGFACE_CO_URL_TEMPLATE.replace(constants.ENDPOINT, address)
        monkeypatch.setattr(constants, "HUGGINGFACE_CO_URL_TEMPLATE", template)
        monkeypatch.setattr(constants, "ENDPOINT", address)
        monkeypatch.setattr(constants, "HF_HUB_CACHE", str(tmp_path / "cache"))
        monkeypatch.setattr(constants, "HF_HUB_DISABLE_IMPLICIT_TOKEN", True)
        monkeypatch.setattr(ours, "_download", ours._download.__wrapped__)
        yield state
        server.shutdown()


def test_revisions_have_their_own_weights_also_when_the_hub_is_down(hub):
    hub.models["a/b"] = {"main": model_of(1), "v2": model_of(2), "refs%2Fpr%2F3": model_of(3)}
    for _ in range(2):
        assert [weights_of(f"hf:a/b{end}")["w"] for end in ("", "@v2", "@refs/pr/3")] == [1, 2, 3]
        hub.models["a/b"] = (503, "")
    assert about("hf:a/b@v2").folder == locate("hf:a/b@v2")


@pytest.mark.parametrize(
    ("named", "file"),
    [
        (None, "model.safetensors"),
        ("tiny.safetensors", "tiny.safetensors"),
        ("open_clip_pytorch_model.bin", "open_clip_model.safetensors"),
    ],
)
def test_the_hub_is_not_asked_about_weights_in_the_cache(named, file, hub, monkeypatch):
    for name in ("test_vit", "test_vit.r160_in1k"):
        monkeypatch.setattr(timm.models._registry._model_pretrained_cfgs[name], "hf_hub_filename", named)
    encoder = build_encoder(EncoderSettings(name="timm/test_vit"), 3, 160)
    published = timm.create_model("test_vit").state_dict()
    hub.models["timm/test_vit.r160_in1k"] = {"main": {file: save(published)}}
    hub.models["a/b"] = {"main": model_of(1)}
    for is_cached in (False, True):
        hub.asked.clear()
        assert weights_of("hf:a/b")["w"] == 1
        assert torch.equal(timm_weights(encoder)["pos_embed"], published["pos_embed"])
        assert bool(hub.asked) != is_cached


def test_only_one_file_of_weights_is_downloaded_also_for_a_path_of_windows(hub):
    hub.models["a/b"] = {"main": {**model_of(1), "pytorch_model.bin": b"large"}}
    assert weights_of(str(PureWindowsPath("hf:a/b")))["w"] == 1
    assert hub.sent == ["config.json", "model.safetensors"]


def test_a_mirror_that_does_not_say_what_is_missing(hub):
    hub.models["a/b"] = {"main": {**model_of(1), "preprocessor_config.json": (404, "")}}
    assert weights_of("hf:a/b")["w"] == 1


def test_shards_are_the_weights_of_one_file(hub, tmp_path):
    sizes = {"hidden_size": 12, "num_hidden_layers": 1, "intermediate_size": 8, "image_size": 16}
    network = transformers.ViTModel(transformers.ViTConfig(**sizes))
    network.save_pretrained(tmp_path / "whole")
    network.save_pretrained(tmp_path / "split", max_shard_size="1KB")  # parts query from key
    hub.models["a/b"] = {"main": {file.name: file.read_bytes() for file in (tmp_path / "split").iterdir()}}
    shards = list((tmp_path / "split").glob("*.safetensors"))
    size = sum(file.stat().st_size for file in shards)
    for _ in range(2):
        assert about("hf:a/b")[2:] == (size, False)
    assert hub.sent == ["config.json", INDEXES[0]]
    torch.testing.assert_close(weights_of("hf:a/b"), weights_of(str(tmp_path / "whole")), rtol=0, atol=0)
    assert about("hf:a/b")[2:] == (size, True)
    shards[1].unlink()
    with pytest.raises(UsageError, match=f"{shards[1].name}: this part of the weights is missing"):
        weights_of(str(tmp_path / "split"))


@pytest.mark.parametrize("listed", [{}, [], {"w": 3}, {"w": "../other.safetensors"}, {"w": "config.json"}])
def test_a_damaged_index(listed, tmp_path):
    (tmp_path / INDEXES[0]).write_text(json.dumps({"weight_map": listed}))
    with pytest.raises(UsageError, match="damaged"):
        weights_of(str(tmp_path))


@pytest.mark.parametrize(
    ("name", "says"),
    [
        ("a/gated", r"gated\); ask for access at https://huggingface.co/a/gated, then log in"),
        ("a/typo", "no such model"),
        ("a/empty@typo", "no such revision"),
        ("a/empty", "it has neither"),
        ("a/busy", "answered 503.*later"),
        ("a/half", "answered 403"),  # to go on without this file would change the normalisation
        ("a/b/c", "not a valid name"),
    ],
)
def test_a_failed_download_names_its_cause(name, says, hub):
    hub.models |= {
        "a/gated": (401, "GatedRepo"),
        "a/empty": {"main": {}},
        "a/busy": (503, ""),
        "a/half": {"main": {**model_of(1), "preprocessor_config.json": (403, "")}},
    }
    for get in (locate, about):
        with pytest.raises(UsageError, match=says) as error:
            get(f"hf:{name}")
        assert "connection" not in str(error.value)


def test_timms_own_download_names_its_cause_too(hub):
    hub.models["timm/test_vit.r160_in1k"] = (403, "GatedRepo")
    with pytest.raises(UsageError, match=r"gated.*huggingface.co/timm/test_vit.r160_in1k"):
        timm_weights(build_encoder(EncoderSettings(name="timm/test_vit"), 3, 32))
