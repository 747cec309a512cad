"""JSON patch, merge patch and strategic merge patch. None of them changes its input."""

from k8slite.api.patch.json_patch import TestFailed as TestFailed
from k8slite.api.patch.json_patch import json_patch as json_patch
from k8slite.api.patch.merge_patch import create_merge_patch as create_merge_patch
from k8slite.api.patch.merge_patch import merge_patch as merge_patch
from k8slite.api.patch.strategic import strategic_merge_patch as strategic_merge_patch
