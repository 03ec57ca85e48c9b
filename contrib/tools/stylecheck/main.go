// Stylecheck reports if and switch headers that hide a statement, and unknown directives for CI.
//
// Usage:
//
//	stylecheck DIR
//
// A header may declare variables, and an if's condition must then use one of them. Any other
// statement, as in "if delete(m, k); len(m) == 0", belongs on its own line.
package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// directives select the lane of a test in .ci/run.
var directives = []string{"//ci:slow", "//ci:costly", "//ci:seeds", "//ci:idle"}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: stylecheck DIR")
		os.Exit(2)
	}
	problems, err := checkTree(os.Args[1])
	if err != nil {
		problems = append(problems, err.Error())
	}
	if len(problems) > 0 {
		fmt.Println(strings.Join(problems, "\n"))
		os.Exit(1)
	}
}

func checkTree(root string) (problems []string, err error) {
	err = filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".go" {
			return err
		}
		source, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		found, err := checkFile(path, source)
		problems = append(problems, found...)
		return err
	})
	return problems, err
}

func checkFile(name string, source []byte) (problems []string, err error) {
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, name, source, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	report := func(n ast.Node, remedy string) {
		problems = append(problems, fmt.Sprintf("%v: %s", fset.Position(n.Pos()), remedy))
	}
	for n := range ast.Preorder(file) {
		if hidden := hiddenStatement(n); hidden != nil {
			report(hidden, "move this statement out of the header, to its own line")
		}
	}
	for _, group := range file.Comments {
		for _, c := range group.List {
			if !strings.HasPrefix(c.Text, "//ci:") {
				continue
			}
			rest := string(source[fset.Position(c.End()).Offset:])
			if !slices.Contains(directives, c.Text) || !strings.HasPrefix(rest, "\nfunc Test") {
				report(c, "write one of "+strings.Join(directives, ", ")+" directly above a test")
			}
		}
	}
	return problems, nil
}

// hiddenStatement returns the statement in the header of n, if it does not belong there.
func hiddenStatement(n ast.Node) ast.Stmt {
	var init ast.Stmt
	var condition ast.Expr
	switch s := n.(type) {
	case *ast.IfStmt:
		init, condition = s.Init, s.Cond
	case *ast.SwitchStmt:
		init = s.Init
	case *ast.TypeSwitchStmt:
		init = s.Init
	}
	a, ok := init.(*ast.AssignStmt)
	if ok && a.Tok == token.DEFINE && (condition == nil || usesAny(condition, a.Lhs)) {
		return nil
	}
	return init
}

func usesAny(condition ast.Expr, declared []ast.Expr) bool {
	for n := range ast.Preorder(condition) {
		used, ok := n.(*ast.Ident)
		if ok && slices.ContainsFunc(declared, func(e ast.Expr) bool { return fmt.Sprint(e) == used.Name }) {
			return true
		}
	}
	return false
}
