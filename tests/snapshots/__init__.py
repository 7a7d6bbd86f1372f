"""Snapshots with memory of a Region in QEMU."""
