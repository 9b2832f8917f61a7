// Formats numbers, percentages and money in American English. The currencies' symbols and digits are those of Unicode's CLDR.

interface Options {
  style?: string;
  currency?: string;
  currencyDisplay?: string;
  useGrouping?: boolean;
  minimumIntegerDigits?: number;
  minimumFractionDigits?: number;
  maximumFractionDigits?: number;
}

const DIGITS = Array.from({ length: 21 }, (_, count) => count);
const SUPPORTED: Record<string, unknown[]> = {
  style: ['decimal', 'percent', 'currency'],
  currencyDisplay: ['symbol', 'code'],
  useGrouping: [true, false],
  minimumIntegerDigits: DIGITS.slice(1),
  minimumFractionDigits: DIGITS,
  maximumFractionDigits: DIGITS,
};
const SYMBOLS: Record<string, string> = Object.fromEntries(
  `AUD=A$ BRL=R$ CAD=CA$ CNY=CN¥ EUR=€ GBP=£ HKD=HK$ ILS=₪ INR=₹ JPY=¥ KRW=₩ MXN=MX$ NZD=NZ$ PHP=₱ TWD=NT$ USD=$ VND=₫
   XAF=FCFA XCD=EC$ XCG=Cg. XOF=F\u202fCFA XPF=CFPF XXX=¤`
    .split(/[ \n]+/)
    .map((pair) => pair.split('=')),
);
const WHOLE_UNITS = `AFN ALL BIF CLP COP DJF GNF HUF IDR IQD IRR ISK JPY KMF KPW KRW LAK LBP MGA MMK PKR PYG RWF SLL SOS SYP
  UGX UYI VND VUV XAF XOF XPF YER`;
const UNUSUAL_PLACES = [
  [WHOLE_UNITS, 0],
  ['BHD JOD KWD LYD OMR TND', 3],
  ['CLF UYW', 4],
] as const;

function unsupported(what: string): RangeError {
  return new RangeError(`a number with ${what} needs a project with "locales"; see docs/reference/runtimes.md`);
}

export function isDefaultLocale(locales: unknown): boolean {
  return locales === undefined || /^(en(-US)?)?$/i.test(String(locales));
}

export class NumberFormat {
  readonly format: (value: unknown) => string;

  constructor(locales?: unknown, options: Options = {}) {
    if (!isDefaultLocale(locales)) throw unsupported(`the locale "${locales}"`);
    for (const [name, value] of Object.entries(options)) {
      if (name !== 'currency' && value !== undefined && !SUPPORTED[name]?.includes(value)) throw unsupported(`${name}: ${value}`);
    }
    const isPercent = options.style === 'percent';
    const [symbol, places] = options.style === 'currency' ? currencyOf(options) : ['', isPercent ? 0 : undefined];
    const max = options.maximumFractionDigits ?? Math.max(places ?? 3, options.minimumFractionDigits ?? 0);
    const min = options.minimumFractionDigits ?? Math.min(places ?? 0, max);
    if (min > max) throw new RangeError('minimumFractionDigits is above maximumFractionDigits');

    const digitsOf = (decimal: string): string => {
      const digits = scaled(decimal, isPercent ? max + 2 : max).padStart(max + (options.minimumIntegerDigits ?? 1), '0');
      const whole = digits.slice(0, digits.length - max);
      const fraction = digits.slice(whole.length).replace(/0+$/, '').padEnd(min, '0');
      const grouped = options.useGrouping === false ? whole : whole.replace(/\B(?=(\d{3})+$)/g, ',');
      return (/[A-Z.]$/.test(symbol) ? '\u00a0' : '') + grouped + (fraction && `.${fraction}`);
    };
    this.format = (value) => {
      // A string of digits may be more precise than a number.
      const text = String(/^-?\d+(\.\d+)?$/.test(String(value)) ? value : Number(value));
      const sign = text.startsWith('-') || Object.is(value, -0) ? '-' : '';
      const magnitude = text.replace(/^-/, '').replace('Infinity', '∞');
      return sign + symbol + (/^\d/.test(magnitude) ? digitsOf(magnitude) : magnitude) + (isPercent ? '%' : '');
    };
  }

  formatToParts(): never {
    throw unsupported('formatToParts');
  }

  resolvedOptions(): never {
    throw unsupported('resolvedOptions');
  }
}

/** Returns a currency's symbol and decimal places. */
function currencyOf({ currency, currencyDisplay }: Options): [string, number] {
  const code = String(currency).toUpperCase();
  if (!/^[A-Z]{3}$/.test(code)) throw new RangeError(`the currency ${currency} is invalid: write a code such as "USD"`);
  const places = UNUSUAL_PLACES.find(([codes]) => codes.includes(code))?.[1] ?? 2;
  return [currencyDisplay === 'code' ? code : (SYMBOLS[code] ?? code), places];
}

/** Moves the decimal point to the right, and rounds half up. */
function scaled(decimal: string, places: number): string {
  const [mantissa = '', exponent = '0'] = decimal.split('e');
  const [whole = '', fraction = ''] = mantissa.split('.');
  const shift = Number(exponent) + places - fraction.length;
  const scale = 10n ** BigInt(Math.abs(shift));
  const digits = BigInt(whole + fraction);
  return String(shift >= 0 ? digits * scale : (digits + scale / 2n) / scale);
}
