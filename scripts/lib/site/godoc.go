// Writes the exported API of the Go SDK as Markdown, one page for each package: go run godoc.go SDK OUTPUT
// Go's own pkgsite is a server, so this uses the packages that it and `go doc` are built on.
package main

import (
	"bytes"
	"cmp"
	"fmt"
	"go/ast"
	"go/build"
	"go/doc"
	"go/doc/comment"
	"go/parser"
	"go/printer"
	"go/token"
	"log"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

const module = "hqueue.invalid/sdk/go"

// pages has the page of each public package, by its import path.
var pages = map[string]*page{}

type page struct {
	bytes.Buffer
	file  string
	files *token.FileSet
	api   *doc.Package
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func read(sdk, folder, file string) {
	directory := filepath.Join(sdk, folder)
	importPath := path.Join(module, folder)
	files := token.NewFileSet()
	var parsed []*ast.File
	for _, name := range must(build.ImportDir(directory, 0)).GoFiles {
		parsed = append(parsed, must(parser.ParseFile(files, filepath.Join(directory, name), nil, parser.ParseComments)))
	}
	pages[importPath] = &page{file: file, files: files, api: must(doc.NewFromFiles(files, parsed, importPath))}
}

// heading returns the heading under which a name stands. Fields, constants and variables have none of their own.
func (p *page) heading(receiver, name string) string {
	declares := func(value *doc.Value) bool { return slices.Contains(value.Names, name) }
	isMethod := func(method *doc.Func) bool { return method.Name == name }
	for _, kind := range p.api.Types {
		if kind.Name == receiver && slices.ContainsFunc(kind.Methods, isMethod) {
			return receiver + name
		}
		if kind.Name == receiver || receiver == "" && slices.ContainsFunc(slices.Concat(kind.Consts, kind.Vars), declares) {
			return kind.Name
		}
	}
	if slices.ContainsFunc(slices.Concat(p.api.Consts, p.api.Vars), declares) {
		return "constants-and-variables"
	}
	return name
}

func (p *page) linkTo(link *comment.DocLink) string {
	target, isOurs := pages[cmp.Or(link.ImportPath, p.api.ImportPath)]
	if !isOurs {
		return link.DefaultURL("https://pkg.go.dev")
	}
	return strings.TrimSuffix(target.file+"#"+strings.ToLower(target.heading(link.Recv, link.Name)), "#")
}

func (p *page) prose(text string) {
	markdown := p.api.Printer()
	markdown.DocLinkURL = p.linkTo
	markdown.HeadingLevel = 2
	markdown.HeadingID = func(*comment.Heading) string { return "" }
	fmt.Fprintf(p, "%s\n", markdown.Markdown(p.api.Parser().Parse(text)))
}

func (p *page) declaration(node ast.Node, text string) {
	p.WriteString("```go\n")
	format := printer.Config{Mode: printer.UseSpaces, Tabwidth: 4}
	check(format.Fprint(p, p.files, node))
	p.WriteString("\n```\n\n")
	p.prose(text)
}

func (p *page) values(values []*doc.Value) {
	for _, value := range values {
		p.declaration(value.Decl, value.Doc)
	}
}

func (p *page) functions(prefix string, functions []*doc.Func) {
	for _, function := range functions {
		fmt.Fprintf(p, "%s%s\n\n", prefix, function.Name)
		p.declaration(function.Decl, function.Doc)
	}
}

func (p *page) render() {
	fmt.Fprintf(p, "# Go package %s\n\n```go\nimport %q\n```\n\n", p.api.Name, p.api.ImportPath)
	p.WriteString("The SDK has the packages [hqueue](index.md) and [tasks](tasks.md).\n\n")
	p.prose(p.api.Doc)
	if values := slices.Concat(p.api.Consts, p.api.Vars); len(values) > 0 {
		p.WriteString("## Constants and variables\n\n")
		p.values(values)
	}
	p.functions("## ", p.api.Funcs)
	for _, kind := range p.api.Types {
		fmt.Fprintf(p, "## %s\n\n", kind.Name)
		p.declaration(kind.Decl, kind.Doc)
		p.values(kind.Consts)
		p.values(kind.Vars)
		p.functions("### ", kind.Funcs)
		p.functions("### "+kind.Name+".", kind.Methods)
	}
}

func main() {
	read(os.Args[1], "", "index.md")
	read(os.Args[1], "tasks", "tasks.md")
	for _, page := range pages {
		page.render()
		check(os.WriteFile(filepath.Join(os.Args[2], page.file), page.Bytes(), 0o644))
	}
}
