# `make vulnerabilities` fails if a program of a release calls vulnerable code, unless this file says why that
# does no harm. Each key is an ID of https://vuln.go.dev.
