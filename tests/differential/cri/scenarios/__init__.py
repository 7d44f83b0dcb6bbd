"""The script of CRI calls. A scenario observes responses and containers; containerd's observations are the expected ones."""

from . import containers, images, pods, security, stats, storage, streaming

SCENARIOS = {
    scenario.__name__: scenario
    for module in (images, pods, containers, security, storage, stats, streaming)
    for scenario in module.SCENARIOS
}
