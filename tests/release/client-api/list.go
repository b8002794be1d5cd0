// Prints the public API of the Go library, as the type checker sees it.
package main

import (
	"fmt"
	"go/ast"
	"go/build"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"log"
	"os"
	"path/filepath"
)

func main() {
	library := load(os.Args[1])
	fmt.Printf("package: %s\n", library.Name())
	for _, name := range library.Scope().Names() {
		object := library.Scope().Lookup(name)
		if !object.Exported() {
			continue
		}
		switch object.(type) {
		case *types.TypeName:
			printType(name, object.Type())
		case *types.Const:
			fmt.Printf("%s: const %s\n", name, text(object.Type()))
		case *types.Var:
			fmt.Printf("%s: var %s\n", name, text(object.Type()))
		default:
			fmt.Printf("%s: %s\n", name, text(object.Type()))
		}
	}
}

func load(folder string) *types.Package {
	found, err := build.ImportDir(folder, 0)
	check(err)
	positions := token.NewFileSet()
	var files []*ast.File
	for _, name := range found.GoFiles {
		file, err := parser.ParseFile(positions, filepath.Join(folder, name), nil, 0)
		check(err)
		files = append(files, file)
	}
	config := types.Config{Importer: importer.Default(), IgnoreFuncBodies: true}
	library, err := config.Check(found.Name, positions, files, nil)
	check(err)
	return library
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func printType(name string, named types.Type) {
	switch underlying := named.Underlying().(type) {
	case *types.Struct:
		fmt.Printf("%s: struct\n", name)
		for at := 0; at < underlying.NumFields(); at++ {
			if field := underlying.Field(at); field.Exported() {
				fmt.Printf("%s.%s: field %s\n", name, field.Name(), text(field.Type()))
			}
		}
	case *types.Interface:
		fmt.Printf("%s: interface\n", name)
		for at := 0; at < underlying.NumMethods(); at++ {
			fmt.Printf("%s: requires %s\n", name, underlying.Method(at).Name())
		}
	default:
		fmt.Printf("%s: type %s\n", name, text(underlying))
	}
	printMethods(name, named)
	printMethods("*"+name, types.NewPointer(named))
}

func printMethods(name string, receiver types.Type) {
	methods := types.NewMethodSet(receiver)
	for at := 0; at < methods.Len(); at++ {
		if method := methods.At(at); method.Obj().Exported() {
			fmt.Printf("%s.%s: %s\n", name, method.Obj().Name(), text(method.Type()))
		}
	}
}

func text(of types.Type) string {
	return types.TypeString(unnamed(of), (*types.Package).Name)
}

// unnamed removes the names of parameters and results, which callers do not depend on.
func unnamed(of types.Type) types.Type {
	function, ok := of.(*types.Signature)
	if !ok || function.TypeParams() != nil {
		return of
	}
	strip := func(list *types.Tuple) *types.Tuple {
		items := make([]*types.Var, list.Len())
		for at := range items {
			items[at] = types.NewParam(token.NoPos, nil, "", unnamed(list.At(at).Type()))
		}
		return types.NewTuple(items...)
	}
	parameters, results := strip(function.Params()), strip(function.Results())
	return types.NewSignatureType(nil, nil, nil, parameters, results, function.Variadic())
}
