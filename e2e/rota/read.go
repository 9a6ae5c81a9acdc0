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

// Read returns the scenarios in the folder e2e of a tree. It fails if a file with others than basic ones does
// not say what it covers, or if a file names a path that does not exist.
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
		s := Scenario{Covers: []string{"e2e/" + filepath.Base(path)}, Takes: Usual}
		if err := s.readDirectives(tree, file); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		for _, declaration := range file.Decls {
			test, ok := declaration.(*ast.FuncDecl)
			if !ok || !strings.HasPrefix(test.Name.Name, "Test") || test.Name.Name == "TestMain" {
				continue
			}
			if s.Name, s.IsBasic = test.Name.Name, isBasic(test); !s.IsBasic && len(s.Covers) == 1 {
				return nil, fmt.Errorf("%s: name the paths that these scenarios test, as in %q", path, "//scenario:covers lease/")
			}
			all = append(all, s)
		}
	}
	return all, nil
}

// isBasic reports whether a test gives begin a reason to run for every commit.
func isBasic(test *ast.FuncDecl) bool {
	for node := range ast.Preorder(test) {
		if call, ok := node.(*ast.CallExpr); ok && fmt.Sprint(call.Fun) == "begin" && len(call.Args) > 2 {
			return true
		}
	}
	return false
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
	for _, path := range s.Covers {
		if _, err := os.Stat(filepath.Join(tree, path)); err != nil {
			return err
		}
	}
	return nil
}
