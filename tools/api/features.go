package main

import (
	"fmt"
	"go/types"
	"maps"
	"slices"
	"strings"
)

// features describes everything that an importer can rely on: each declaration, field and method, under a
// name such as "lease.Block.Pins". The module's types keep the names that they have in the release, so a
// type's description does not change when the type moves behind an alias.
func (t *tree) features(release *tree) map[string]string {
	d := describer{module: t.module, names: map[*types.TypeName]string{}}
	for _, name := range slices.Sorted(maps.Keys(release.objects)) {
		if o, ok := t.objects[name].(*types.TypeName); ok {
			if named, ok := types.Unalias(o.Type()).(*types.Named); ok && d.names[named.Obj()] == "" {
				d.names[named.Obj()] = name
			}
		}
	}
	all := map[string]string{}
	for name, o := range t.objects {
		switch o := o.(type) {
		case *types.Const:
			all[name] = "const " + d.describe(o.Type()) + " = " + o.Val().ExactString()
		case *types.Var:
			all[name] = "var " + d.describe(o.Type())
		case *types.Func:
			all[name] = d.describe(o.Type())
		case *types.TypeName:
			d.addType(all, name, types.Unalias(o.Type()))
		}
	}
	return all
}

type describer struct {
	module string
	names  map[*types.TypeName]string
}

func (d describer) addType(all map[string]string, name string, t types.Type) {
	if named, ok := t.(*types.Named); ok && named.TypeArgs().Len() > 0 {
		t = named.Origin()
	}
	all[name] = "type " + d.describe(t.Underlying())
	if s, ok := t.Underlying().(*types.Struct); ok {
		all[name] = "type struct"
		if types.Comparable(t) {
			all[name+".=="] = "comparable"
		}
		d.addFields(all, name, s, "field ")
	}
	for method := range types.NewMethodSet(types.NewPointer(t)).Methods() {
		if o := method.Obj(); o.Exported() {
			all[name+"."+o.Name()] = d.describe(o.Type())
		}
	}
	for method := range types.NewMethodSet(t).Methods() {
		if o := method.Obj(); o.Exported() {
			all[name+"."+o.Name()+".value"] = "method of the value"
		}
	}
}

// addFields adds a struct's fields, including promoted fields. A promoted field is a different kind of
// feature, because a composite literal cannot name it.
func (d describer) addFields(all map[string]string, name string, s *types.Struct, kind string) {
	for f := range s.Fields() {
		if f.Exported() && (kind == "field " || all[name+"."+f.Name()] == "") {
			all[name+"."+f.Name()] = kind + d.describe(f.Type())
		}
		if embedded, ok := f.Type().Underlying().(*types.Struct); ok && f.Embedded() {
			d.addFields(all, name, embedded, "promoted field ")
		}
	}
}

// describe writes a type without the names of parameters.
func (d describer) describe(t types.Type) string {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		return d.nameOf(t.Obj()) + d.list("[", slices.Collect(t.TypeArgs().Types()), "]")
	case *types.Pointer:
		return "*" + d.describe(t.Elem())
	case *types.Slice:
		return "[]" + d.describe(t.Elem())
	case *types.Map:
		return "map[" + d.describe(t.Key()) + "]" + d.describe(t.Elem())
	case *types.Chan:
		return [...]string{types.SendRecv: "chan ", types.SendOnly: "chan<- ", types.RecvOnly: "<-chan "}[t.Dir()] + d.describe(t.Elem())
	case *types.TypeParam:
		return fmt.Sprint("T", t.Index())
	case *types.Signature:
		return d.signature(t)
	case *types.Interface:
		var methods []string
		for m := range t.Methods() {
			methods = append(methods, m.Name()+" "+d.describe(m.Type()))
		}
		return "interface{" + strings.Join(methods, "; ") + "}"
	default:
		return t.String()
	}
}

func (d describer) signature(s *types.Signature) string {
	var constraints, params, results []types.Type
	for p := range s.TypeParams().TypeParams() {
		constraints = append(constraints, p.Constraint())
	}
	for v := range s.Params().Variables() {
		params = append(params, v.Type())
	}
	for v := range s.Results().Variables() {
		results = append(results, v.Type())
	}
	end := ")"
	if s.Variadic() {
		end = "...)"
	}
	return "func" + d.list("[", constraints, "]") + "(" + d.list("", params, "") + end + d.list(" (", results, ")")
}

func (d describer) list(before string, all []types.Type, after string) string {
	if len(all) == 0 {
		return ""
	}
	var texts []string
	for _, t := range all {
		texts = append(texts, d.describe(t))
	}
	return before + strings.Join(texts, ", ") + after
}

func (d describer) nameOf(o *types.TypeName) string {
	switch {
	case d.names[o] != "":
		return d.names[o]
	case o.Pkg() == nil:
		return o.Name()
	case strings.HasPrefix(o.Pkg().Path(), d.module+"/"):
		return "internal" // No importer can name the type.
	}
	return o.Pkg().Path() + "." + o.Name()
}
