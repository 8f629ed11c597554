/** Spans for API requests and activities, sent by OTLP. They hold names and ids, never payloads. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { ROOT_CONTEXT, SpanKind, SpanStatusCode, trace, type Span } from '@opentelemetry/api';
import { OTLPTraceExporter } from '@opentelemetry/exporter-trace-otlp-http';
import { Resource } from '@opentelemetry/resources';
import {
  BasicTracerProvider, BatchSpanProcessor, RandomIdGenerator,
} from '@opentelemetry/sdk-trace-base';
import type { WorkflowClientInterceptor } from '@temporalio/client';
import { defaultPayloadConverter as converter } from '@temporalio/common';
import type { WorkerInterceptors } from '@temporalio/worker';
import type { MiddlewareHandler } from 'hono';
import { readFailure } from '../../contracts/failures.ts';
import { onlyReads } from '../../contracts/run-end.ts';

export interface Tracing {
  /** A span for each request that may change something. */
  readonly requests: MiddlewareHandler;
  /** Hands the request's span to the workflows that it starts. */
  readonly client: WorkflowClientInterceptor;
  readonly worker: WorkerInterceptors;
}

/** The parent in a W3C `traceparent`; none if it is malformed. */
export function parentOf(traceparent: unknown) {
  const [, traceId, spanId = '', flags = ''] =
    /^00-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})$/.exec(String(traceparent)) ?? [];
  return traceId === undefined ? ROOT_CONTEXT : trace.setSpanContext(ROOT_CONTEXT,
    { traceId, spanId, traceFlags: Number.parseInt(flags, 16), isRemote: true });
}

export function otlpTracing(service: string): Tracing {
  /** Without a request, as from the CLI or a schedule, a run's id is the id of its trace. */
  const runId = new AsyncLocalStorage<string | undefined>();
  const ids = new RandomIdGenerator();
  const tracer = new BasicTracerProvider({
    idGenerator: {
      generateSpanId: ids.generateSpanId,
      generateTraceId: () => runId.getStore()?.replaceAll('-', '') ?? ids.generateTraceId(),
    },
    resource: new Resource({ 'service.name': service }),
    spanProcessors: [new BatchSpanProcessor(new OTLPTraceExporter())],
  }).getTracer('novacron');
  const current = new AsyncLocalStorage<Span>();
  return {
    requests: async (http, next) => {
      const { method, path } = http.req;
      if (method === 'GET') return next();
      const span = tracer.startSpan(`${method} ${path.slice(0, 200)}`, { kind: SpanKind.SERVER },
        parentOf(http.req.header('traceparent')));
      await current.run(span, next);
      if (http.res.status >= 500) span.setStatus({ code: SpanStatusCode.ERROR });
      span.setAttribute('http.response.status_code', http.res.status).end();
    },
    client: {
      startWithDetails: (input, next) => {
        const own = current.getStore()?.spanContext();
        if (own === undefined) return next(input);
        const traceparent =
          converter.toPayload(`00-${own.traceId}-${own.spanId}-0${own.traceFlags & 1}`);
        return next({ ...input, headers: { ...input.headers, traceparent } });
      },
    },
    worker: { activity: [({ info }) => ({ inbound: {
      execute: (input, next) => {
        const { traceparent } = input.headers;
        const { activityType, attempt, workflowExecution: run, workflowType = '' } = info;
        if (traceparent === undefined && onlyReads(workflowType)) return next(input);
        const span = runId.run(run?.runId, () => tracer.startSpan(activityType,
          { attributes: { 'temporal.workflow_id': run?.workflowId, 'temporal.attempt': attempt } },
          parentOf(traceparent && converter.fromPayload(traceparent))));
        return next(input).catch((error: unknown) => {
          span.setStatus({ code: SpanStatusCode.ERROR, message: readFailure(error)?.code ?? '' });
          throw error;
        }).finally(() => span.end());
      },
    } })] },
  };
}
