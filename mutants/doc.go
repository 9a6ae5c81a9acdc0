// Command mutants plants bugs into the simulation, and plays seeds against each, to measure the simulation's judge
// (make judge). It changes no source file: `go test -overlay` reads the patched files from build/_mutants, and all
// other files from the working tree.
//
//	mutants [PREFIX...]
//
// A bug is a patch in seeds/, whose name says what it breaks. The text before its first "--- a/" is its label:
//
//	Bug: the wrong behaviour
//	Breaks: which promise or rule
//	Seen: in which kind of project, and with which effect for users (optional)
//	Here: why the patch looks as it does (optional)
//
// The remainder is a unified diff without line numbers, such as `git diff -U0` prints. Each hunk
// replaces an old text by a new one. It has only as many unchanged lines as make the old text
// unique in its file, so that the bug survives an edit beside it.
//
// All bugs go into one build of the simulation, so each must change nothing until it is switched on. In its new
// lines, PLANTED is a condition that holds if the variable HOLDFAST_BUG has the bug's name. Put it last in a
// condition: the command then tells whether a surviving bug was reached at all.
//
// A bug is caught by the first seed in which the judge reports a violation, unless that seed also fails without a bug.
// A panic or a time-out catches nothing. The history of that seed is in build/_mutants/seeds/NAME.log.
package main
