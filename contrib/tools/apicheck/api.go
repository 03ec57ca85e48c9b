package main

import (
	"fmt"
	"go/token"
	"go/types"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

// exportPrefix starts the public names of a merged package, so that go/types sees them as exported.
const exportPrefix = "Exported·"

// opaqueType is a struct whose fields and promoted methods are not API. It appears only as the
// parameter of config.Option, and callers can neither name it nor create a usable value.
const opaqueType = "backhand/agent/config.parser"

// loadAPI returns the merged packages of the module in dir.
func loadAPI(dir string) (*types.Package, error) {
	// With NeedDeps, the types come from the source, which is quicker than compiling a release.
	const mode = packages.NeedName | packages.NeedTypes | packages.NeedImports | packages.NeedDeps
	config := &packages.Config{Dir: dir, Mode: mode}
	loaded, err := packages.Load(config, "./...")
	if err != nil {
		return nil, err
	}
	if len(loaded) == 0 {
		return nil, fmt.Errorf("no Go packages in %s", dir)
	}
	var pkgs []*types.Package
	for _, pkg := range loaded {
		if len(pkg.Errors) > 0 {
			return nil, fmt.Errorf("loading %s: %w", pkg.PkgPath, pkg.Errors[0])
		}
		pkgs = append(pkgs, pkg.Types)
	}
	return mergePackages(pkgs), nil
}

// mergePackages moves the declarations of pkgs into one package, under their qualified names. Only
// the names that another module can import are exported. The arguments are unusable afterwards.
//
// apidiff follows aliases within a package, but compares the types of other packages only by name.
// Merging turns a move between packages into a renaming within one.
func mergePackages(pkgs []*types.Package) *types.Package {
	merged := types.NewPackage("module", "module")
	scope := merged.Scope()
	for _, pkg := range pkgs {
		isPublic := pkg.Name() != "main" && !strings.Contains(pkg.Path()+"/", "/internal/")
		if isPublic { // even a package without exports can be imported
			name := exportPrefix + "package " + pkg.Path()
			scope.Insert(types.NewVar(token.NoPos, merged, name, types.Typ[types.Bool]))
		}
		for _, name := range pkg.Scope().Names() {
			object := pkg.Scope().Lookup(name)
			name = pkg.Path() + "." + name
			if isPublic && object.Exported() {
				name = exportPrefix + name
			}
			switch o := object.(type) {
			case *types.Const:
				scope.Insert(types.NewConst(o.Pos(), merged, name, o.Type(), o.Val()))
			case *types.Var:
				scope.Insert(types.NewVar(o.Pos(), merged, name, o.Type()))
			case *types.Func:
				scope.Insert(types.NewFunc(o.Pos(), merged, name, o.Signature()))
			case *types.TypeName:
				if named, ok := o.Type().(*types.Named); ok && name == opaqueType {
					named.SetUnderlying(types.NewStruct(nil, nil))
				}
				moveMethods(o, merged)
				// Rename it in place, because the type points back to this object.
				*o = *types.NewTypeName(o.Pos(), merged, name, o.Type())
				scope.Insert(o)
			}
		}
	}
	return merged
}

// moveMethods assigns the methods of a type to another package. go/types finds an unexported method
// only in the package of its type.
func moveMethods(name *types.TypeName, to *types.Package) {
	named, ok := name.Type().(*types.Named)
	if !ok {
		return
	}
	methods := named.Methods()
	if iface, ok := named.Underlying().(*types.Interface); ok {
		methods = iface.Methods()
	}
	for m := range methods {
		if m.Pkg() == name.Pkg() {
			*m = *types.NewFunc(m.Pos(), to, m.Name(), m.Signature())
		}
	}
}

// compareAPIs returns the differences between two results of mergePackages.
func compareAPIs(released, current *types.Package) []apidiff.Change {
	tidy := strings.NewReplacer(exportPrefix, "", current.Path()+".", "")
	changes := apidiff.Changes(released, current).Changes
	for i := range changes {
		changes[i].Message = tidy.Replace(changes[i].Message)
	}
	return changes
}
