/** A bandwidth model as training/bandwidth.py exports it. */
import { CodedError } from '../../contracts/failures.ts';
import { horizonsS, shippedModelName, windowLength } from '../../contracts/forecast/forecast.ts';
import type { Quantiles } from '../../contracts/forecast/forecast.ts';
import { openOnnxModel, shippedModelPath } from '../onnx/model.ts';
import { mean } from './forecaster.ts';

export const shippedRateModel: string = shippedModelPath(`${shippedModelName}.onnx`);

export interface RateModel {
  /** Quantiles for each horizon, in the unit of the samples. Failure: model/invalid. */
  predict(window: readonly number[]): Promise<Quantiles[]>;
  close(): Promise<void>;
}

/** Loads a model and tries it once. Failures: model/runtime-missing, model/invalid. */
export async function openRateModel(source: string | Uint8Array): Promise<RateModel> {
  const onnx = await openOnnxModel(source);
  const predict: RateModel['predict'] = async (window) => {
    // The model sees rates relative to their mean, which also pads a short window.
    const scale = mean(window);
    const input = new Float32Array(windowLength).fill(1);
    if (scale > 0) input.set(window.map((rate) => rate / scale), windowLength - window.length);
    const output = await onnx.run(input, [1, windowLength]);
    return horizonsS.map((_, at) => {
      const [p10 = NaN, p50 = NaN, p90 = NaN] = output.subarray(3 * at);
      if (p10 >= 0 && p10 <= p50 && p50 <= p90) {
        return { p10: p10 * scale, p50: p50 * scale, p90: p90 * scale };
      }
      throw new CodedError('model/invalid', 'it does not return three quantiles for each horizon');
    });
  };
  await predict([1]).catch(async (error: unknown) => {
    await onnx.close();
    throw error;
  });
  return { predict, close: () => onnx.close() };
}
