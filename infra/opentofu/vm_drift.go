package main

import (
	"context"
	"fmt"
	"reflect"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/types"

	novacron "novacron/sdk"
)

// creationOf is nil from an API server of release 0.2.0.
func creationOf(live *novacron.Vm) *int64 {
	if live.CreatedAtMs == nil {
		return nil
	}
	return new(int64(*live.CreatedAtMs))
}

// requireSame refuses a VM that has taken the name of the one that was created at this time.
func requireSame(createdAtMs *int64, live *novacron.Vm) error {
	if found := creationOf(live); createdAtMs == nil || found == nil || *found == *createdAtMs {
		return nil
	}
	return fmt.Errorf("%s was deleted, and another VM now has its name, which the provider neither "+
		"changes nor deletes. Run `tofu state rm` for its novacron_vm, and `tofu import` to adopt that VM", live.Vm)
}

// own returns the VM of the state as the cluster has it.
func (r *vmResource) own(ctx context.Context, state vm) (*novacron.Vm, error) {
	found, err := r.api.GetVmWithResponse(ctx, state.Name.ValueString())
	if err != nil {
		return nil, err
	}
	return found.JSON200, requireSame(state.CreatedAtMs.ValueInt64Pointer(), found.JSON200)
}

// Read compares the VM with the last applied spec, since a refreshed one lacks the removed fields.
func (r *vmResource) Read(ctx context.Context, in resource.ReadRequest, out *resource.ReadResponse) {
	var state vm
	out.Diagnostics.Append(in.State.Get(ctx, &state)...)
	name := state.Name.ValueString()
	live, err := r.own(ctx, state)
	switch {
	case hasCode(err, "vm/unknown"):
		out.State.RemoveResource(ctx)
		return
	case err != nil && live != nil:
		out.Diagnostics.AddWarning("Another VM is named "+name, err.Error())
		return
	case failed(&out.Diagnostics, "Cannot read "+name, err):
		return
	}
	state.Host = types.StringPointerValue(live.Host)
	if state.CreatedAtMs.IsNull() {
		state.CreatedAtMs = types.Int64PointerValue(creationOf(live))
	}
	if !state.Spec.IsNull() {
		written, _ := in.Private.GetKey(ctx, appliedKey)
		if written == nil {
			written = []byte(state.Spec.ValueString())
			out.Diagnostics.Append(out.Private.SetKey(ctx, appliedKey, written)...)
		}
		state.Spec = types.StringValue(r.refreshSpec(ctx, name, string(written), &out.Diagnostics))
	}
	out.Diagnostics.Append(out.State.Set(ctx, state)...)
}

func (r *vmResource) refreshSpec(ctx context.Context, name, written string, diagnostics *diag.Diagnostics) string {
	spec, err := parseSpec(written)
	if failed(diagnostics, "Invalid spec in the state", err) {
		return written
	}
	answer, err := r.api.CompareSpecWithBodyWithResponse(ctx, name, jsonType, body(object{"spec": spec}))
	switch {
	case hasCode(err, "api/unknown"):
		diagnostics.AddWarning("Manual edits are not seen", errOldServer.Error())
		return written
	// An import adopts any spec, and a policy may list the operations that a token can call.
	case hasCode(err, "input/invalid"), hasCode(err, "api/forbidden"):
		diagnostics.AddWarning("Manual edits of "+name+" are not seen", err.Error())
		return written
	case failed(diagnostics, "Cannot read "+name, err):
		return written
	}
	if others := answer.JSON200.OtherDevices; len(others) > 0 {
		diagnostics.AddWarning(name+" has devices that its spec does not list",
			strings.Join(others, ", ")+": no edit removes them. Add them to the spec to manage them.")
	}
	if reflect.DeepEqual(object(answer.JSON200.Spec), spec) {
		return written
	}
	return string(encode(answer.JSON200.Spec))
}

// ModifyPlan names all disks that a plan deletes, because the spec may not list them all.
func (r *vmResource) ModifyPlan(ctx context.Context, in resource.ModifyPlanRequest, out *resource.ModifyPlanResponse) {
	if in.State.Raw.IsNull() || in.Plan.Raw.Equal(in.State.Raw) {
		return
	}
	var state, plan vm
	out.Diagnostics.Append(in.State.Get(ctx, &state)...)
	if !in.Plan.Raw.IsNull() {
		out.Diagnostics.Append(in.Plan.Get(ctx, &plan)...)
	}
	name := state.Name.ValueString()
	live, err := r.own(ctx, state)
	if hasCode(err, "vm/unknown") || failed(&out.Diagnostics, "Cannot change "+name, err) {
		return
	}
	if disks := deviceNames(or(live.Spec, nil), "disks"); len(disks) > 0 && !plan.Name.Equal(state.Name) {
		out.Diagnostics.AddWarning("This plan deletes the disks of "+name, strings.Join(disks, ", "))
	}
}
