"""The former place of `raftkv.base.text_files`."""

from raftkv.base.text_files import decode_text, read_config, read_host_file

__all__ = ["decode_text", "read_config", "read_host_file"]
