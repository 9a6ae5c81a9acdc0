package rota

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// Read returns the scenarios in the folder e2e of a tree that -short would skip. It fails if their file does
// not say what it covers, or names a path that does not exist.
func Read(tree string) (all []Scenario, err error) {
	paths, err := filepath.Glob(filepath.Join(tree, "e2e", "*_test.go"))
	if err != nil {
		return nil, err
	}
	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments)
		if err != nil {
			return nil, err
		}
		names := optionalTests(file)
		if len(names) == 0 {
			continue
		}
		s := Scenario{Covers: []string{"e2e/" + filepath.Base(path)}, Takes: Usual}
		if err := s.readDirectives(tree, file); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		for _, s.Name = range names {
			all = append(all, s)
		}
	}
	return all, nil
}

// optionalTests returns the tests that do not give begin a reason to run in every `make test`.
func optionalTests(file *ast.File) (names []string) {
	for _, declaration := range file.Decls {
		test, ok := declaration.(*ast.FuncDecl)
		if !ok || !strings.HasPrefix(test.Name.Name, "Test") || test.Name.Name == "TestMain" {
			continue
		}
		hasReason := false
		for node := range ast.Preorder(test) {
			if call, ok := node.(*ast.CallExpr); ok && fmt.Sprint(call.Fun) == "begin" && len(call.Args) > 2 {
				hasReason = true
			}
		}
		if !hasReason {
			names = append(names, test.Name.Name)
		}
	}
	return names
}

func (s *Scenario) readDirectives(tree string, file *ast.File) (err error) {
	for _, group := range file.Comments {
		for _, comment := range group.List {
			if paths, ok := strings.CutPrefix(comment.Text, "//scenario:covers "); ok {
				s.Covers = append(s.Covers, strings.Fields(paths)...)
			}
			if text, ok := strings.CutPrefix(comment.Text, "//scenario:takes "); ok {
				if s.Takes, err = time.ParseDuration(text); err != nil {
					return err
				}
			}
		}
	}
	if len(s.Covers) == 1 {
		return fmt.Errorf("name the paths that these scenarios test, as in %q", "//scenario:covers lease/")
	}
	for _, path := range s.Covers {
		if _, err := os.Stat(filepath.Join(tree, path)); err != nil {
			return err
		}
	}
	return nil
}
