/** A bounded map that evicts its oldest entry, so that peers cannot exhaust memory. */
export class Recent<T> extends Map<string, T> {
  private readonly sizeMax: number;

  constructor(sizeMax: number) {
    super();
    this.sizeMax = sizeMax;
  }

  override set(key: string, value: T): this {
    super.set(key, value);
    if (this.size > this.sizeMax) this.delete(this.keys().next().value ?? '');
    return this;
  }
}
