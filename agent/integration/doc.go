// Package integration has the tests of whole agents on a real API server.
package integration
