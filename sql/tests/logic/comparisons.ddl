class u { int8 k; uint8 v; unique tree<k> by_k; };
class t { string k; datetime d; int8 n = 0; unique tree<k> by_k; };
class w { int8 k; string s; uint8 v; tree<s, v> by_s; };
struct Slot { char<4> room; datetime at; time ends; };
class talk { Slot slot; tree<slot.at, slot.room, slot.ends> by_slot; };
class wide { int8 k; uint8 v; int8 n = 0; unique tree<k> by_k; };
