"""The examples of the pages on other people's tools, run with those tools."""
