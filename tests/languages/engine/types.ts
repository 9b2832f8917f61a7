// TypeScript syntax that must compile and behave as it does with tsc.
import { cancel, type Failure, type Message } from 'outboxd';
import type { Stripe } from 'stripe';

declare global {
  namespace Unused {
    const value: Stripe;
  }
}

namespace Types {
  export type Id = `@${string}`;
  export interface Seat {
    class: string;
  }
  export type Choice<T> = T extends { class: infer Name }
    ? Record<string, (name: Name) => Promise<'a type that is too long for one line' | 'so that it continues on the next ones'>>
    : never;
  export namespace Inner {
    export type Ids = Id[];
  }
}

enum Level {
  Low = 1,
  High = Low << 1,
  Next,
}

abstract class Shape<T extends object = object> {
  abstract readonly kind: string;
  declare extra: T;

  constructor(
    private readonly width: number,
    protected height = 2,
  ) {}

  area(): number {
    return this.width * this.height;
  }
}

class Box extends Shape {
  get kind(): string {
    return 'box';
  }
}

function first(values: string[]): string;
function first(values: number[]): number;
function first(values: unknown[]): unknown {
  return values[0];
}

export function handle(message: Message): Failure {
  const box = new Box(3);
  const id = `@${first(['x'])}` satisfies Types.Id;
  const mail = `${<string>message.topic}@`;
  return cancel([Level.Next, Level[2], box.kind, box.area(), 'extra' in box, id, mail].join(' '));
}
