import { AsyncLocalStorage } from "node:async_hooks";
import { Pool } from "pg";
import { defineError, defineService, type ServiceAround } from "rollcall";

declare module "rollcall" {
  interface ServiceMeta {
    token: string;
  }
}

export const NotLoggedIn = defineError("NOT_LOGGED_IN");
export const BadCount = defineError("BAD_COUNT");
export const OutOfStock = defineError<{ left: number }>("OUT_OF_STOCK", ({ left }) => `Only ${left} left.`);

export const pool = new Pool({ connectionString: process.env.DATABASE_URL, connectionTimeoutMillis: 2_000 });
pool.on("error", (error) => console.warn(error.message)); // otherwise a lost connection ends the process

const customer = new AsyncLocalStorage<string>();

export const requireLogin: ServiceAround = async (context, _call, next) => {
  const token = context.meta?.token;
  if (token === undefined) throw new NotLoggedIn();
  const { rows } = await pool.query<{ customer: string }>("select customer from sessions where token = $1", [
    token,
  ]);
  if (rows[0] === undefined) throw new NotLoggedIn();
  context.signal.throwIfAborted(); // the caller may have timed out during the query
  await customer.run(rows[0].customer, next);
};

export const Stock = defineService("stock", {
  calls: {
    async take(_context, sku: string, count: number) {
      if (!Number.isInteger(count) || count < 1) throw new BadCount();
      const taken = await pool.query("update stock set count = count - $2 where sku = $1 and count >= $2", [
        sku,
        count,
      ]);
      if (taken.rowCount === 1) return;
      const { rows } = await pool.query<{ count: number }>("select count from stock where sku = $1", [sku]);
      throw new OutOfStock({ left: rows[0]?.count ?? 0 });
    },
  },
});

export const Orders = defineService("orders", {
  calls: {
    async place(context, sku: string, count: number) {
      await context.service(Stock).take(sku, count);
      return { customer: customer.getStore(), total: count * 12 };
    },
  },
});

export const Checkout = defineService("checkout", {
  calls: {
    async buy(context, sku: string, count: number) {
      const order = await context.service(Orders).place(sku, count);
      return `${order.customer} pays ${order.total}`;
    },
  },
});
