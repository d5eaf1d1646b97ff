"""Real job frameworks and SDKs, with the settings of docs/job-frameworks.md. .ci/setup installs them.

The subfolders contain one small application for each client. `application.py` describes what all of them do.
"""
