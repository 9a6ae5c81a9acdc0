// Command mutants plants known bugs into a build of Holdfast, one at a time, and runs the tests that must
// catch them. IPAMs have shipped these bugs.
//
// A bug is a patch beside this file. The text before its first "--- a/" is
// its label:
//
//	Bug: the wrong behaviour
//	Seen: in which kind of project, and with which effect for users
//	Breaks: which promise or rule of package lease
//	Here: why the patch looks as it does (optional)
//	Tests: ./package TestThat|TestOther KEY=VALUE
//
// A line that begins with a space continues the field above it, and a label may have several Tests fields.
// TestThat/Part|TestThat/Other are subtests of one test. Each named test must fail with the bug and pass
// without it, or the test would prove nothing.
//
// The remainder is a unified diff without line numbers, such as `git diff -U0` prints. Each hunk
// replaces an old text by a new one. It has only as many unchanged lines as make the old text
// unique in its file, so that the bug survives an edit beside it.
//
// The command changes no source file: `go test -overlay` reads the patched files from build/_mutants, a
// directory that ./... skips, and all other files from the working tree. `make mutants ONLY=q` runs the bugs
// whose names begin with q. These flags select among all bugs:
//
//	-since REV   plants the bugs in files that differ between REV and HEAD, or a
//	             fixed few if git cannot compare them or none differs
//	-most 4      plants at most four of them, which the commit selects
//	-share 2/3   plants the second of three shares
//	-json FILE   writes each verdict and its time as `go test -json` does
//
// A patch that does not apply fails every run, whichever bugs are selected.
package main
