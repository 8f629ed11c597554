"""Trains the placement policy `learned`: python training/placement_dqn.py [--seed N].

An episode fills a random fleet until the first request that fits nowhere. The network estimates,
for each host that fits, the memory that the episode will still place after choosing that host.
"""

import argparse
import copy
from pathlib import Path

import torch
from torch import Tensor, nn

from onnx_export import export_onnx, make_reproducible

HOSTS = 16
FLEETS = 32  # Episodes that run side by side.
STEPS = 3_000
REPLAY_STEPS = 400
BATCH = 128
DISCOUNT = 0.97
TARGET_SYNC_STEPS = 50
FEATURES = 8


def new_hosts() -> Tensor:
    """GiB and vCPUs of each host of each fleet."""
    vcpus = 16.0 * torch.randint(2, 11, (FLEETS, HOSTS))
    return torch.stack([vcpus * torch.randint(1, 5, (FLEETS, HOSTS)), vcpus], -1)


def new_requests() -> Tensor:
    vcpus = 2.0 ** torch.randint(1, 6, (FLEETS, 1))
    return torch.stack([vcpus * 2.0 ** torch.randint(1, 3, (FLEETS, 1)), vcpus], -1)


def observe(total: Tensor, free: Tensor, request: Tensor) -> tuple[Tensor, Tensor]:
    """The features of placement/learned.ts, and whether each host fits."""
    after = free - request
    fleet = (free.sum(1, keepdim=True) / total.sum(1, keepdim=True)).expand_as(free)
    features = [after / total, request / total, after / total.mean(1, keepdim=True), fleet]
    return torch.cat(features, -1), (after >= 0).all(-1)


def values(network: nn.Module, features: Tensor, fits: Tensor) -> Tensor:
    return network(features).squeeze(-1).masked_fill(~fits, -torch.inf)


def train() -> nn.Module:
    """Double DQN with experience replay and a target network."""
    network = nn.Sequential(
        nn.Linear(FEATURES, 32), nn.ReLU(), nn.Linear(32, 32), nn.ReLU(), nn.Linear(32, 1)
    )
    target = copy.deepcopy(network)
    optimizer = torch.optim.Adam(network.parameters(), lr=1e-3)
    shapes = [(FEATURES,), (), (HOSTS, FEATURES), (HOSTS,)]
    replay = [torch.zeros(REPLAY_STEPS * FLEETS, *shape) for shape in shapes]
    fleets = torch.arange(FLEETS)
    total, request = new_hosts(), new_requests()
    free = total.clone()
    for step in range(STEPS):
        features, fits = observe(total, free, request)
        with torch.no_grad():
            greedy = values(network, features, fits).argmax(1)
        explores = torch.rand(FLEETS) < max(0.05, 1 - 2 * step / STEPS)
        action = torch.where(explores, (torch.rand(FLEETS, HOSTS) + fits).argmax(1), greedy)
        free[fleets, action] -= request[:, 0]
        reward = request[:, 0, 0] / total[:, :, 0].mean(1)
        request = new_requests()
        following = observe(total, free, request)
        transition = [features[fleets, action], reward, *following]
        for store, part in zip(replay, transition, strict=True):
            store[fleets + step % REPLAY_STEPS * FLEETS] = part.float()
        ended = ~following[1].any(1)
        total[ended] = free[ended] = new_hosts()[ended]

        sample = torch.randint(min(step + 1, REPLAY_STEPS) * FLEETS, (BATCH,))
        chosen, gained, later, later_fits = (store[sample] for store in replay)
        with torch.no_grad():
            best = values(network, later, later_fits > 0).argmax(1)
            future = target(later[torch.arange(BATCH), best]).squeeze(-1) * later_fits.amax(1)
        loss = nn.functional.smooth_l1_loss(network(chosen).squeeze(-1), gained + DISCOUNT * future)
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
        if step % TARGET_SYNC_STEPS == 0:
            target.load_state_dict(network.state_dict())
    return network


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--out", type=Path, default=Path(__file__).parent / "models/placement.onnx")
    arguments = parser.parse_args()
    make_reproducible(arguments.seed)
    export_onnx(train(), torch.zeros(1, FEATURES), arguments.out)
