"""What every training script shares: reproducible runs, and the export to ONNX."""

import os
import warnings
from pathlib import Path

import onnx
import torch

# The newest IR version that the product's ONNX Runtime accepts.
IR_VERSION = 10


def make_reproducible(seed: int) -> None:
    """Makes the same data and seed give the same weights, on the same kind of CPU."""
    os.environ["ORT_DISABLE_TELEMETRY"] = "1"
    torch.manual_seed(seed)
    torch.set_num_threads(1)
    torch.set_flush_denormal(True)
    torch.use_deterministic_algorithms(True)


def export_onnx(model: torch.nn.Module, example: torch.Tensor, path: Path) -> None:
    """Writes a model with one input and one output, whose first dimension is the batch."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with warnings.catch_warnings():
        # The TorchScript exporter is deprecated, but it writes an LSTM as one fused operator.
        warnings.simplefilter("ignore")
        torch.onnx.export(
            model.eval(),
            (example,),
            str(path),
            input_names=["input"],
            output_names=["output"],
            dynamic_axes={"input": {0: "batch"}, "output": {0: "batch"}},
            opset_version=17,
            dynamo=False,
        )
    exported = onnx.load(path)
    exported.ir_version = IR_VERSION
    onnx.checker.check_model(exported)
    onnx.save(exported, path)
