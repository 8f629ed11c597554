/** The planner thread, and the model of the policy `learned`, which is loaded at its first use. */
import type { PlacementTools } from '../../activities/placement-activities.ts';
import { planner } from '../../client/placement/planner.ts';
import { openOnnxModel, shippedModelPath } from '../../lib/onnx/model.ts';
import type { OnnxModel } from '../../lib/onnx/model.ts';

export function placementTools(modelPath = shippedModelPath('placement.onnx')): PlacementTools {
  let model: OnnxModel | undefined;
  return {
    ...planner,
    model: async (rows) => {
      model ??= await openOnnxModel(modelPath);
      return model.run(Float32Array.from(rows.flat()), [rows.length, rows[0]?.length ?? 0]);
    },
  };
}
