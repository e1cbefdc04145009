import { defineObject, defineService } from "rollcall";

export const Cart = defineObject("cart", {
  state: () => 0,
  calls: { add: (self) => `first ${++self.state}` },
});
export const Prices = defineService("prices", { reads: { quote: () => "first" } });
export const greet = () => "first";
