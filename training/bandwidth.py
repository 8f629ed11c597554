"""Trains an LSTM that forecasts a path's rate. `novacron model train` runs this script.

The model takes the last 60 samples divided by their mean. It returns p10, p50 and p90 of the mean
of the next 5 and the next 30 samples, on the same scale. See models/internet.md.
"""

import argparse
import json
from pathlib import Path

import numpy as np
import torch
from torch import nn

from onnx_export import export_onnx, make_reproducible

WINDOW = 60
SAMPLES_MIN = 10
HORIZONS = (5, 30)
QUANTILES = (0.1, 0.5, 0.9)
ALPHAS = (1.0, 0.5, 0.25, 0.1, 0.04, 0.015)
BATCH = 64
# Time steps, and the units of the two layers.
SIZES = {"datacenter": (30, 128, 64), "internet": (60, 256, 128)}


class Forecaster(nn.Module):
    """The LSTM weights and scales a few EWMAs, so it starts out as good as they are."""

    def __init__(self, steps: int, first: int, second: int) -> None:
        super().__init__()
        self.steps = steps
        self.first = nn.LSTM(2, first, batch_first=True)
        self.second = nn.LSTM(first, second, batch_first=True)
        self.head = nn.Sequential(
            nn.Linear(second + 2 * len(ALPHAS), 64),
            nn.ReLU(),
            nn.Linear(64, len(HORIZONS) * (len(ALPHAS) + 3)),
        )
        ages = torch.arange(WINDOW - 1, -1, -1)[:, None]
        weights = (1 - torch.tensor(ALPHAS)) ** ages
        self.register_buffer("smoothing", weights / weights.sum(0))

    def forward(self, rates: torch.Tensor) -> torch.Tensor:
        logs = torch.log(rates + 0.05)
        changes = logs - torch.cat([logs[:, :1], logs[:, :-1]], 1)
        sequence = torch.stack([logs, changes], 2)[:, -self.steps :]
        state = self.second(self.first(sequence)[0])[0][:, -1]
        levels = rates @ self.smoothing
        volatility = changes.abs() @ self.smoothing
        features = torch.cat([state, torch.log(levels + 0.05), torch.log(volatility + 0.01)], 1)
        out = self.head(features).reshape(-1, len(HORIZONS), len(ALPHAS) + 3)
        median = (out[..., 3:].softmax(2) * levels[:, None]).sum(2) * (out[..., 0] / 4).exp()
        low = median * out[..., 1].sigmoid()
        high = median * (1 + nn.functional.softplus(out[..., 2]))
        return torch.stack([low, median, high], 2)


def draw_batch(
    runs: list[np.ndarray], random: np.random.Generator
) -> tuple[torch.Tensor, torch.Tensor]:
    """Windows and their outcomes. Long runs are drawn less often than their length suggests."""
    chances = np.sqrt([len(run) for run in runs])
    windows = np.ones((BATCH, WINDOW), np.float32)
    outcomes = np.ones((BATCH, len(HORIZONS)), np.float32)
    for row, index in enumerate(random.choice(len(runs), BATCH, p=chances / chances.sum())):
        run = runs[index]
        end = random.integers(SAMPLES_MIN, len(run) - max(HORIZONS) + 1)
        # One window in eight is short, as on a new path.
        length = random.integers(SAMPLES_MIN, WINDOW) if row % 8 == 0 else WINDOW
        past = run[max(0, end - length) : end]
        if (scale := past.mean()) > 0:
            windows[row, -len(past) :] = past / scale
            outcomes[row] = [run[end : end + steps].mean() / scale for steps in HORIZONS]
    return torch.from_numpy(windows), torch.from_numpy(outcomes)


def train(runs: list[np.ndarray], size: str, steps: int, seed: int) -> Forecaster:
    make_reproducible(seed)
    random = np.random.default_rng(seed)
    model = Forecaster(*SIZES[size])
    optimizer = torch.optim.AdamW(model.parameters(), lr=4e-3)
    schedule = torch.optim.lr_scheduler.CosineAnnealingLR(optimizer, steps)
    quantiles = torch.tensor(QUANTILES)
    for step in range(1, steps + 1):
        windows, outcomes = draw_batch(runs, random)
        errors = outcomes[..., None] - model(windows)
        loss = torch.maximum(quantiles * errors, (quantiles - 1) * errors).mean()
        optimizer.zero_grad()
        loss.backward()
        nn.utils.clip_grad_norm_(model.parameters(), 1.0)
        optimizer.step()
        schedule.step()
        if step % 50 == 0 or step == steps:
            print(f"step {step} of {steps}: pinball loss {loss.item():.4f}", flush=True)
    return model


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("runs", type=Path, help="JSON: lists of at least 40 samples, without gaps")
    parser.add_argument("model", type=Path, help="the ONNX file to write")
    parser.add_argument("--size", choices=SIZES, required=True)
    parser.add_argument("--steps", type=int, required=True)
    parser.add_argument("--seed", type=int, required=True)
    args = parser.parse_args()
    runs = [np.array(run) for run in json.loads(args.runs.read_text())]
    model = train(runs, args.size, args.steps, args.seed)
    export_onnx(model, torch.ones(1, WINDOW), args.model)


if __name__ == "__main__":
    main()
