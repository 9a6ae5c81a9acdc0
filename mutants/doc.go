// Command mutants plants known bugs into a build of Holdfast, one at a time,
// and runs the tests that must catch them. Address managers have shipped these
// bugs.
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
// A line that begins with a space goes on with the field above it, and there
// may be several Tests. TestThat/Part|TestThat/Other are subtests of one test.
// Each test named must fail where the bug is planted, and must pass where it
// is not, or it would prove nothing.
//
// The rest is a unified diff without line numbers, such as `git diff -U0` prints. Each hunk
// replaces an old text by a new one. It has only as many unchanged lines as make the old text
// unique in its file, so that the bug survives an edit beside it.
//
// Nothing is written into the working tree: `go test -overlay` takes the
// patched files from build/_mutants, a name that ./... passes over, and
// everything else as it lies there.
// `make mutants ONLY=q` runs the bugs whose names begin so. Other flags choose
// among all bugs:
//
//	-since REV   plants the bugs in files that differ between REV and HEAD, or a
//	             fixed few if git cannot compare them or none differs
//	-within 10m  ends after about that time, and says which bugs had no turn
//	-json FILE   writes each verdict and its time as `go test -json` does
//
// A patch that does not apply fails every run, whichever bugs are chosen.
package main
