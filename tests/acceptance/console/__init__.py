"""The web console in headless Chromium: its test, its screenshots, and its cost with many keys."""
