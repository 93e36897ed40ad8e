/** The random inputs of TPC-C's five transactions. Clauses are those of its specification, revision 5.11. */

export const districtsPerWarehouse = 10;

/** The size of a database. */
export interface Size {
  readonly warehouses: number;
  readonly items: number;
  /** The customers of each district. Each has one order at the start. */
  readonly customers: number;
  /** The number of different last names. */
  readonly lastNames: number;
}

/** Returns the size with this share of the specification's items and customers, from 0.001 to 1. */
export function scaledSize(warehouses: number, scale: number): Size {
  if (!Number.isInteger(warehouses))
    throw new Error(`warehouses must be a whole number, got ${warehouses}`);
  if (scale < 0.001 || scale > 1) throw new Error(`scale must be from 0.001 to 1, got ${scale}`);
  return {
    warehouses,
    items: Math.round(100_000 * scale),
    customers: Math.round(3_000 * scale),
    lastNames: Math.round(1_000 * scale),
  };
}

/** Identifies a district. */
export interface Place {
  readonly warehouseId: number;
  readonly districtId: number;
}

/** Identifies a customer by id or by last name. */
export type CustomerSearch = Place & ({ readonly id: number } | { readonly lastName: string });

export interface LineInput {
  readonly itemId: number;
  /** The warehouse that supplies the item. */
  readonly supplierId: number;
  readonly quantity: number;
}

export interface NewOrderInput {
  readonly place: Place;
  readonly customerId: number;
  /** No item occurs twice. The specification allows that, but it is rare with all 100,000 items. */
  readonly lines: readonly LineInput[];
}

export interface PaymentInput {
  readonly place: Place;
  readonly payer: CustomerSearch;
  readonly amount: number;
}

export interface DeliveryInput {
  readonly warehouseId: number;
  readonly carrierId: number;
}

export interface StockLevelInput {
  readonly place: Place;
  readonly threshold: number;
}

/** Clause 2.4.1. One order in a hundred ends with an unknown item, and must roll back. */
export function randomNewOrder(size: Size, warehouseId: number): NewOrderInput {
  const count = between(5, 15);
  const itemIds = new Set<number>();
  while (itemIds.size < count) itemIds.add(skewed(8_191, 1, size.items));
  const isWrong = chance(1);
  const lines = [...itemIds].map((itemId, at) => ({
    itemId: isWrong && at === count - 1 ? size.items + 1 : itemId,
    supplierId: chance(1) ? otherWarehouse(size, warehouseId) : warehouseId,
    quantity: between(1, 10),
  }));
  return { place: randomPlace(warehouseId), customerId: skewed(1_023, 1, size.customers), lines };
}

/** Clause 2.5.1. */
export function randomPayment(size: Size, warehouseId: number): PaymentInput {
  const place = randomPlace(warehouseId);
  const isLocal = size.warehouses === 1 || chance(85);
  const home = isLocal ? place : randomPlace(otherWarehouse(size, warehouseId));
  return { place, payer: randomCustomer(size, home), amount: between(100, 500_000) };
}

/** Clauses 2.5.1.2 and 2.6.1.2. */
export function randomCustomer(size: Size, { warehouseId, districtId }: Place): CustomerSearch {
  return chance(60)
    ? { warehouseId, districtId, lastName: randomLastName(size) }
    : { warehouseId, districtId, id: skewed(1_023, 1, size.customers) };
}

export function randomPlace(warehouseId: number): Place {
  return { warehouseId, districtId: between(1, districtsPerWarehouse) };
}

/** A random other warehouse, or the same one if there is no other. */
function otherWarehouse({ warehouses }: Size, warehouseId: number): number {
  return ((warehouseId + between(0, warehouses - 2)) % warehouses) + 1;
}

const syllables = ['BAR', 'OUGHT', 'ABLE', 'PRI', 'PRES', 'ESE', 'ANTI', 'CALLY', 'ATION', 'EING'];

/** Spells a number from 0 to 999 as a last name (clause 4.3.2.3). */
export function spellLastName(number: number): string {
  return Array.from(`${number}`.padStart(3, '0'), (digit) => syllables[Number(digit)]).join('');
}

export function randomLastName({ lastNames }: Size): string {
  return spellLastName(skewed(255, 0, lastNames - 1));
}

/** NURand of clause 2.1.6, with 0 as its constant C. */
function skewed(mask: number, low: number, high: number): number {
  return ((between(0, mask) | between(low, high)) % (high - low + 1)) + low;
}

/** A random whole number. Both limits are included. */
export function between(low: number, high: number): number {
  return low + Math.floor(Math.random() * (high - low + 1));
}

export function chance(percent: number): boolean {
  return between(1, 100) <= percent;
}

export function oneTo(count: number): number[] {
  return Array.from({ length: count }, (_, at) => at + 1);
}
