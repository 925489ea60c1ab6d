package main

import (
	"fmt"
	"go/types"
	"maps"
	"slices"

	"golang.org/x/exp/apidiff"
)

// brokenLiterals reports the structs whose literals without field names, such as Point{1, 2}, no longer compile or have another meaning.
// apidiff ignores such literals.
func brokenLiterals(released, current *apidiff.Module) []string {
	var breaks []string
	before := exportedStructs(released)
	after := exportedStructs(current)
	for _, name := range slices.Sorted(maps.Keys(before)) {
		// apidiff reports a struct that is gone.
		if after[name] == nil || !allowsUnkeyedLiteral(before[name]) {
			continue
		}
		was := fieldNames(before[name])
		is := fieldNames(after[name])
		if !slices.Equal(was, is) {
			breaks = append(breaks, fmt.Sprintf("%s: can be written without field names, but its fields changed from %v to %v", name, was, is))
		}
	}
	return breaks
}

// exportedStructs includes aliases of internal types.
func exportedStructs(module *apidiff.Module) map[string]*types.Struct {
	structs := map[string]*types.Struct{}
	for _, each := range module.Packages {
		for _, name := range each.Scope().Names() {
			object, isType := each.Scope().Lookup(name).(*types.TypeName)
			if !isType || !object.Exported() {
				continue
			}
			if definition, isStruct := object.Type().Underlying().(*types.Struct); isStruct {
				structs[each.Path()+"."+name] = definition
			}
		}
	}
	return structs
}

func allowsUnkeyedLiteral(definition *types.Struct) bool {
	for field := range definition.Fields() {
		if !field.Exported() {
			return false
		}
	}
	// The literal of an empty struct remains valid when fields are added.
	return definition.NumFields() > 0
}

func fieldNames(definition *types.Struct) []string {
	var names []string
	for field := range definition.Fields() {
		names = append(names, field.Name())
	}
	return names
}
