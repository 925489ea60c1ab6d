// This program prints the incompatible changes between two copies of a module. Its arguments are the released and the current directory.
//
// It uses apidiff as a library, because the command succeeds whatever it finds.
package main

import (
	"fmt"
	"log"
	"os"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

// load returns the packages that other modules can import.
func load(directory string) *apidiff.Module {
	config := &packages.Config{Dir: directory, Mode: packages.NeedName | packages.NeedTypes | packages.NeedModule}
	loaded, err := packages.Load(config, "./...")
	if err != nil {
		log.Fatal(err)
	}
	if len(loaded) == 0 || packages.PrintErrors(loaded) > 0 {
		log.Fatalf("cannot load the packages in %s", directory)
	}
	module := &apidiff.Module{Path: loaded[0].Module.Path}
	for _, each := range loaded {
		if !strings.Contains(each.PkgPath+"/", "/internal/") {
			module.Packages = append(module.Packages, each.Types)
		}
	}
	return module
}

func main() {
	released := load(os.Args[1])
	current := load(os.Args[2])
	breaks := brokenLiterals(released, current)
	for _, change := range apidiff.ModuleChanges(released, current).Changes {
		if !change.Compatible {
			breaks = append(breaks, change.Message)
		}
	}
	for _, message := range breaks {
		fmt.Println(message)
	}
	if len(breaks) > 0 {
		os.Exit(1)
	}
}
