// Command mutants plants bugs into a build of Holdfast, to measure its checks. It changes no source file: `go test
// -overlay` reads the patched files from build/_mutants, and all other files from the working tree.
//
//	mutants [PREFIX...]          plants the bugs beside this file, and runs the tests that they name (make mutants)
//	mutants -judge [PREFIX...]   plants the bugs in seeds/, and plays the simulation's seeds against each (make judge)
//
// A bug is a patch whose name says what it breaks. The text before its first "--- a/" is its label:
//
//	Bug: the wrong behaviour
//	Breaks: which promise or rule
//	Seen: in which kind of project, and with which effect for users (optional)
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
// # The bugs for the seeds
//
// A bug in seeds/ names no tests. All of them go into one build of the simulation, so each must change nothing until
// it is switched on. In its new lines, PLANTED is a condition that holds if the variable HOLDFAST_BUG has the bug's
// name. Put it last in a condition: the command then tells whether a surviving bug was reached at all.
//
// A bug is caught by the first seed in which the judge reports a violation, unless that seed also fails without a bug.
// A panic or a time-out catches nothing. The history of that seed is in build/_mutants/seeds/NAME.log.
package main
