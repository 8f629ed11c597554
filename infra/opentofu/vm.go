package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/planmodifier"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/stringplanmodifier"
	"github.com/hashicorp/terraform-plugin-framework/types"

	novacron "novacron/sdk"
)

// vmResource is novacron_vm. Only a new name replaces a VM, because that deletes its disks.
type vmResource struct{ api *novacron.ClientWithResponses }

type vm struct {
	Name           types.String `tfsdk:"name"`
	Spec           types.String `tfsdk:"spec"`
	Host           types.String `tfsdk:"host"`
	DowntimeBudget types.String `tfsdk:"downtime_budget"`
	Bandwidth      types.String `tfsdk:"bandwidth"`
	PostCopy       types.String `tfsdk:"post_copy"`
	AllowRestart   types.Bool   `tfsdk:"allow_restart"`
	Grace          types.String `tfsdk:"grace"`
}

func failed(diagnostics *diag.Diagnostics, summary string, err error) bool {
	if err != nil {
		diagnostics.AddError(summary, err.Error())
	}
	return err != nil
}

func isUnknownVM(err error) bool {
	refusal, isRefusal := errors.AsType[*novacron.Error](err)
	return isRefusal && refusal.Code == "vm/unknown"
}

func (*vmResource) Metadata(_ context.Context, _ resource.MetadataRequest, out *resource.MetadataResponse) {
	out.TypeName = "novacron_vm"
}

func (*vmResource) Schema(_ context.Context, _ resource.SchemaRequest, out *resource.SchemaResponse) {
	option := func(description string) schema.Attribute {
		return schema.StringAttribute{Optional: true, Description: description}
	}
	out.Schema = schema.Schema{Attributes: map[string]schema.Attribute{
		"name": schema.StringAttribute{
			Required: true, Description: "A new name replaces the VM and its disks.",
			PlanModifiers: []planmodifier.String{stringplanmodifier.RequiresReplace()},
		},
		"spec": schema.StringAttribute{
			Required: true, Description: "The VM spec as JSON, without the name.",
		},
		"host": schema.StringAttribute{
			Optional: true, Computed: true, Description: "A change migrates the VM.",
			PlanModifiers: []planmodifier.String{stringplanmodifier.UseStateForUnknown()},
		},
		"downtime_budget": option("For migrations, such as 300ms."),
		"bandwidth":       option("For migrations, such as 1Gbit."),
		"post_copy":       option("For migrations: never or when-needed."),
		"grace":           option("The guest's time to shut down before an edit or deletion."),
		"allow_restart": schema.BoolAttribute{
			Optional: true, Description: "Lets a change of spec restart the VM.",
		},
	}}
}

func (r *vmResource) Configure(_ context.Context, in resource.ConfigureRequest, _ *resource.ConfigureResponse) {
	r.api, _ = in.ProviderData.(*novacron.ClientWithResponses)
}

func (*vmResource) ValidateConfig(
	ctx context.Context, in resource.ValidateConfigRequest, out *resource.ValidateConfigResponse,
) {
	var config vm
	out.Diagnostics.Append(in.Config.Get(ctx, &config)...)
	if !config.Spec.IsUnknown() && !config.Spec.IsNull() {
		_, err := parseSpec(config.Spec.ValueString())
		failed(&out.Diagnostics, "Invalid spec", err)
	}
}

func (r *vmResource) Create(ctx context.Context, in resource.CreateRequest, out *resource.CreateResponse) {
	var plan vm
	out.Diagnostics.Append(in.Plan.Get(ctx, &plan)...)
	if failed(&out.Diagnostics, "Cannot create "+plan.Name.ValueString(), r.create(ctx, plan)) {
		return
	}
	// A failed look-up must not lose or taint the new VM; the next refresh finds its host.
	if plan.Host.IsUnknown() {
		plan.Host, _ = r.hostOf(ctx, plan)
	}
	out.Diagnostics.Append(out.State.Set(ctx, plan)...)
}

func (r *vmResource) Read(ctx context.Context, in resource.ReadRequest, out *resource.ReadResponse) {
	var state vm
	out.Diagnostics.Append(in.State.Get(ctx, &state)...)
	host, err := r.hostOf(ctx, state)
	if isUnknownVM(err) {
		out.State.RemoveResource(ctx)
	} else if !failed(&out.Diagnostics, "Cannot read "+state.Name.ValueString(), err) {
		out.Diagnostics.Append(out.State.SetAttribute(ctx, path.Root("host"), host)...)
	}
}

func (r *vmResource) Update(ctx context.Context, in resource.UpdateRequest, out *resource.UpdateResponse) {
	var state, plan vm
	out.Diagnostics.Append(in.State.Get(ctx, &state)...)
	out.Diagnostics.Append(in.Plan.Get(ctx, &plan)...)
	name := plan.Name.ValueString()
	if plan.Host.IsUnknown() {
		plan.Host = state.Host
	}
	if !plan.Host.Equal(state.Host) {
		if failed(&out.Diagnostics, "Cannot migrate "+name, r.migrate(ctx, plan)) {
			return
		}
		out.Diagnostics.Append(out.State.SetAttribute(ctx, path.Root("host"), plan.Host)...)
	}
	// An imported VM has no recorded spec, and adopts the configured one.
	if state.Spec.IsNull() || !failed(&out.Diagnostics, "Cannot edit "+name, r.edit(ctx, state, plan)) {
		out.Diagnostics.Append(out.State.Set(ctx, plan)...)
	}
}

func (r *vmResource) Delete(ctx context.Context, in resource.DeleteRequest, out *resource.DeleteResponse) {
	var state vm
	out.Diagnostics.Append(in.State.Get(ctx, &state)...)
	if err := r.delete(ctx, state); !isUnknownVM(err) {
		failed(&out.Diagnostics, "Cannot delete "+state.Name.ValueString(), err)
	}
}

func (*vmResource) ImportState(
	ctx context.Context, in resource.ImportStateRequest, out *resource.ImportStateResponse,
) {
	resource.ImportStatePassthroughID(ctx, path.Root("name"), in, out)
}

func (r *vmResource) hostOf(ctx context.Context, v vm) (types.String, error) {
	found, err := r.api.GetVmWithResponse(ctx, v.Name.ValueString())
	if err != nil {
		return types.StringNull(), err
	}
	return types.StringPointerValue(found.JSON200.Host), nil
}

// wait takes the result of a call that starts an operation.
func (r *vmResource) wait(
	ctx context.Context, started interface{ GetJSON202() *novacron.Operation }, err error,
) error {
	if err == nil {
		_, err = r.api.Wait(ctx, started.GetJSON202(), nil)
	}
	return err
}

// create sends the spec as it was written, so that sizes may have units.
func (r *vmResource) create(ctx context.Context, plan vm) error {
	spec, err := parseSpec(plan.Spec.ValueString())
	if err != nil {
		return err
	}
	spec["name"] = plan.Name.ValueString()
	request := object{"spec": spec}
	if host := plan.Host.ValueString(); host != "" {
		request["host"] = host
	}
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	started, err := r.api.CreateVmWithBodyWithResponse(
		ctx, nil, "application/json", bytes.NewReader(body))
	return r.wait(ctx, started, err)
}

func (r *vmResource) migrate(ctx context.Context, plan vm) error {
	started, err := r.api.MigrateVmWithResponse(ctx, plan.Name.ValueString(), nil,
		novacron.MigrateVmRequest{
			To:             plan.Host.ValueStringPointer(),
			DowntimeBudget: plan.DowntimeBudget.ValueStringPointer(),
			Bandwidth:      plan.Bandwidth.ValueStringPointer(),
			PostCopy:       (*novacron.MigrateVmRequestPostCopy)(plan.PostCopy.ValueStringPointer()),
		})
	return r.wait(ctx, started, err)
}

func (r *vmResource) edit(ctx context.Context, state, plan vm) error {
	changes, err := specChanges(state.Spec.ValueString(), plan.Spec.ValueString())
	if err != nil || len(changes) == 0 {
		return err
	}
	started, err := r.api.EditVmWithResponse(ctx, plan.Name.ValueString(), nil,
		novacron.EditVmRequest{
			Changes: changes,
			Restart: plan.AllowRestart.ValueBoolPointer(),
			Grace:   plan.Grace.ValueStringPointer(),
		})
	return r.wait(ctx, started, err)
}

func (r *vmResource) delete(ctx context.Context, state vm) error {
	name := state.Name.ValueString()
	stopping, err := r.api.StopVmWithResponse(
		ctx, name, nil, novacron.StopVmRequest{Grace: state.Grace.ValueStringPointer()})
	if err := r.wait(ctx, stopping, err); err != nil {
		return err
	}
	deleting, err := r.api.DeleteVmWithResponse(ctx, name, nil)
	return r.wait(ctx, deleting, err)
}
