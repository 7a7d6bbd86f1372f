"""Tests of Meridian's features, and of the commands that its pages print."""
