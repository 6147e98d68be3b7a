//! How the declarations of one class, struct or enum choose their things in the data, for `names`.
//!
//! There are three readings. The first one that finds a thing for every declaration counts.
//!
//! 1. **As stored.** If only applications have renamed things here, the data has just their first
//!    names, and each program keeps its `was`.
//! 2. **As applied.** If there was a time at which the things had all the declared names, the
//!    program is of that time, and means what it meant then.
//! 3. **As a change of the present.** Each declaration has a list of things that it may mean, and
//!    as many as possible are paired with a thing of their own. A `was` chooses first, then a
//!    present name, then an earlier one. A declaration that gets nothing is new.
//!
//! A `drop` always chooses last, and so never takes what the schema declares.

use std::collections::{BTreeMap, BTreeSet};

use quorate_planted::plant;

use super::holders::{Holder, Holders, NOW};
use super::names::{Asker, Doubt};
use super::past::{Kind, Place, Scope, earlier_name};
use crate::Dictionary;
use crate::ddl::spelled;

/// The names of one declaration.
pub(super) struct Declared<'p> {
    name: &'p str,
    /// The newest first.
    former: &'p [String],
    /// Its first name, such as `note__2`, if it takes the name of another thing.
    successor: Option<&'p str>,
    /// Another declaration of the program has its name in a `was` or `drop`.
    is_claimed: bool,
}

impl<'p> Declared<'p> {
    pub(super) fn new(program: &'p Dictionary, place: Place, is_claimed: bool) -> Declared<'p> {
        let name = program.name_of(place).as_str();
        let (former, successor) = match program.past.was(place) {
            [only] if only == name => (&[][..], None),
            [only] if earlier_name(only) == Some(name) => (&[][..], Some(only.as_str())),
            former => (former, None),
        };
        Declared { name, former, successor, is_claimed }
    }

    /// True if it says nothing but its name.
    fn is_plain(&self) -> bool {
        self.former.is_empty() && self.successor.is_none()
    }
}

/// When a declaration or a drop chooses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Turn {
    Renamed,
    Present,
    Earlier,
    /// A thing has its name now, but an older program would mean a dropped one.
    Contested,
    Successor,
    Drop,
}

/// The declarations of one kind in one scope.
pub(super) struct Group<'g> {
    holders: &'g Holders<'g>,
    /// In the data.
    scope: Scope,
    kind: Kind,
    declared: Vec<Declared<'g>>,
    /// The names of the declarations without a `was`.
    unrenamed: BTreeSet<&'g str>,
    asker: Asker,
}

impl<'g> Group<'g> {
    pub(super) fn new(
        holders: &'g Holders<'g>,
        (scope, kind): (Scope, Kind),
        declared: Vec<Declared<'g>>,
        asker: Asker,
    ) -> Group<'g> {
        let unrenamed = declared.iter().filter(|it| it.former.is_empty());
        let unrenamed = unrenamed.map(|it| it.name).collect();
        Group { holders, scope, kind, declared, unrenamed, asker }
    }

    /// The thing of each declaration, and then that of each drop.
    pub(super) fn choose(&self, drops: &[Vec<String>]) -> Vec<Option<usize>> {
        let pending: Vec<Vec<usize>> = drops.iter().map(|it| self.pending(it)).collect();
        // With the present names and a new `drop` of one more, it is the next version.
        let is_new = |name: &String| !self.holders.was_dropped(self.scope, name);
        let drops_more = (drops.iter().zip(&pending))
            .any(|(names, things)| !things.is_empty() && names.iter().any(is_new));
        let is_next = drops_more && self.things_at(NOW).is_some();
        let applied = self.as_stored().or_else(|| self.as_applied().filter(|_| !is_next));
        plant!(
            crate::planted::CHOICE,
            DropBeforeDeclarations,
            applied = applied.filter(|_| drops.is_empty())
        );
        let mut chosen = match applied {
            Some(things) => things.into_iter().map(Some).collect(),
            None => self.as_change(&pending),
        };
        let mut taken: BTreeSet<usize> = chosen.iter().flatten().copied().collect();
        plant!(crate::planted::CHOICE, DropBeforeDeclarations, taken.clear());
        let left_for = |(names, pending): (&Vec<String>, Vec<usize>)| {
            let things = pending.into_iter().chain(self.dropped_by_first(names));
            things.filter(|thing| !taken.contains(thing)).collect()
        };
        let mut pairing = Pairing::new(drops.iter().zip(pending).map(left_for).collect());
        (0..drops.len()).for_each(|at| pairing.add(at));
        let of_drops = pairing.chosen();
        taken.extend(of_drops.iter().flatten());
        // A declaration whose name a spent `was` or `drop` still claims takes what is left.
        for (declared, chosen) in self.declared.iter().zip(&mut chosen) {
            let holders = self.named(declared.name).iter().rev();
            let mut holders = holders.filter(|it| it.is_present || it.is_first).map(|it| it.at);
            *chosen = chosen.or_else(|| holders.find(|thing| taken.insert(*thing)));
        }
        [chosen, of_drops].concat()
    }

    /// Where only applications have renamed, they keep their `was`. So first names count, if they
    /// find every declaration.
    fn as_stored(&self) -> Option<Vec<usize>> {
        let thing = |declared: &Declared<'_>| {
            let former = declared.former.iter().rev().map(String::as_str);
            let own = (!declared.is_claimed).then_some(declared.name);
            let names = former.chain(declared.successor).chain(own);
            names.flat_map(|name| self.named(name)).find(|it| it.is_first).map(|it| it.at)
        };
        let is_labelled = |place: Place| {
            let holders = self.named(self.first_name(place.2));
            holders.iter().any(|it| it.at == place.2 && it.is_labelled)
        };
        if self.holders.things(self.scope, self.kind).any(is_labelled) {
            return None;
        }
        self.declared.iter().map(thing).collect()
    }

    /// The things that had the declared names at one time. Of several times the earliest counts,
    /// unless a later one has the successors that the program expects, or only swaps names.
    fn as_applied(&self) -> Option<Vec<usize>> {
        let times = self.holders.times(self.scope, self.kind);
        let readings: Vec<_> = times.into_iter().filter_map(|time| self.things_at(time)).collect();
        plant!(crate::planted::CHOICE, ReusedNameMeansNewest, return readings.last().cloned());
        let is_expected = |(declared, thing): (&Declared<'_>, &usize)| {
            declared.successor.is_none_or(|first| first == self.first_name(*thing))
        };
        let expected = readings.iter().find(|it| self.declared.iter().zip(*it).all(is_expected));
        let earliest = expected.or(readings.first())?;
        let set = |things: &[usize]| things.iter().copied().collect::<BTreeSet<_>>();
        let swapped = readings.iter().rfind(|later| set(later) == set(earliest));
        Some(swapped.filter(|_| self.asker != Asker::Application).unwrap_or(earliest).clone())
    }

    fn first_name(&self, thing: usize) -> &'g str {
        self.holders.data.first_name((self.scope, self.kind, thing))
    }

    fn things_at(&self, time: u64) -> Option<Vec<usize>> {
        let by_name: BTreeMap<&str, usize> = (self.holders.things(self.scope, self.kind))
            .map(|place| (self.name_at(place, time), place.2))
            .collect();
        let thing = |declared: &Declared<'_>| {
            let thing = *by_name.get(declared.name)?;
            let had = |name: &String| {
                self.named(name).iter().any(|holder| holder.at == thing && holder.since <= time)
            };
            let mut others = declared.former.iter().filter(|name| *name != declared.name);
            let is_it = match declared.successor {
                Some(_) => self.first_name(thing) != declared.name,
                None => declared.former.is_empty() || others.any(had),
            };
            is_it.then_some(thing)
        };
        self.declared.iter().map(thing).collect()
    }

    /// SQL's renames have no time. Only an application goes back before them.
    fn name_at(&self, place: Place, time: u64) -> &'g str {
        let name = self.holders.name_at(place, time);
        let is_unrecorded = self.named(name).iter().any(|it| it.at == place.2 && !it.is_recorded);
        let is_present = is_unrecorded && self.asker != Asker::Application;
        if is_present { self.holders.name_at(place, NOW) } else { name }
    }

    /// The drops take part, with their `pending` things, so that a declaration that has another
    /// meaning makes way for them.
    fn as_change(&self, pending: &[Vec<usize>]) -> Vec<Option<usize>> {
        let others = self.declared.iter().filter(|it| it.successor.is_none());
        let wanted = others.filter_map(|it| self.candidates(it, pending).first().copied());
        let wanted: BTreeSet<usize> = wanted.chain(pending.iter().flatten().copied()).collect();
        let of_declarations = self.declared.iter().map(|declared| {
            let stored = declared.successor.and_then(|first| self.named(first).first());
            match stored.filter(|holder| !wanted.contains(&holder.at)) {
                Some(holder) => (Turn::Renamed, vec![holder.at]),
                None => (self.turn(declared), self.candidates(declared, pending)),
            }
        });
        let made: BTreeSet<usize> = self.declared.iter().filter_map(|it| self.made(it)).collect();
        let of_drops = pending.iter().map(|things| {
            (Turn::Drop, things.iter().copied().filter(|it| !made.contains(it)).collect())
        });
        let (turns, candidates): (Vec<_>, Vec<_>) = of_declarations.chain(of_drops).unzip();
        let mut order: Vec<usize> = (0..turns.len()).collect();
        order.sort_by_key(|at| turns[*at]);
        let mut pairing = Pairing::new(candidates);
        for at in order {
            // An earlier name may as well be that of a new thing, and so displaces nobody.
            let may_be_new = matches!(turns[at], Turn::Earlier | Turn::Contested);
            if !may_be_new || pairing.free_for(at).is_some() {
                pairing.add(at);
            }
        }
        let mut chosen = pairing.chosen();
        chosen.truncate(self.declared.len());
        chosen
    }

    /// The thing that has had several former names of a declaration, and has its name now. It does
    /// not make way for a drop.
    fn made(&self, declared: &Declared<'_>) -> Option<usize> {
        let present = self.present_holder(declared.name).filter(|_| declared.former.len() > 1)?;
        (self.candidates(declared, &[]).first() == Some(&present.at)).then_some(present.at)
    }

    fn named(&self, name: &str) -> &'g [Holder] {
        self.holders.named(self.scope, self.kind, name)
    }

    fn present_holder(&self, name: &str) -> Option<&'g Holder> {
        self.named(name).iter().find(|holder| holder.is_present)
    }

    fn present_name(&self, holder: &Holder) -> &'g str {
        self.holders.name_at((self.scope, self.kind, holder.at), NOW)
    }

    fn turn(&self, declared: &Declared<'_>) -> Turn {
        if !declared.is_plain() {
            return if declared.successor.is_some() { Turn::Successor } else { Turn::Renamed };
        }
        let Some(holder) = self.present_holder(declared.name) else { return Turn::Earlier };
        // A running application must keep its fields while SQL drops and renames others.
        let is_unsure =
            self.asker == Asker::Application && !(holder.is_labelled && holder.is_recorded);
        let is_reused = self.holders.was_dropped(self.scope, declared.name);
        if !holder.is_first && (is_unsure || is_reused) { Turn::Contested } else { Turn::Present }
    }

    /// The things that a declaration may mean, the likeliest first.
    fn candidates(&self, declared: &Declared<'_>, pending: &[Vec<usize>]) -> Vec<usize> {
        if let Some(first) = declared.successor {
            // The name may have been reused more than once, which the schema's text cannot know.
            let is_successor = |holder: &&Holder| {
                earlier_name(self.first_name(holder.at)) == Some(declared.name)
                    || !holder.is_first && pending.iter().all(|it| !it.contains(&holder.at))
            };
            let present = self.present_holder(declared.name).filter(is_successor);
            let stored = self.named(first).iter().filter(|_| self.asker == Asker::Application);
            let unnamed = self.named(first).iter().filter(|holder| holder.is_present);
            return stored.chain(unnamed).chain(present).map(|holder| holder.at).collect();
        }
        if declared.is_plain() {
            let mut holders = self.named(declared.name).to_vec();
            if self.asker != Asker::Application {
                holders.retain(|it| it.is_present || !self.knows_present_name(it));
                holders.sort_by_key(|it| (!self.is_left_by_older(it), !it.is_present));
            }
            return holders.iter().map(|holder| holder.at).collect();
        }
        let former = declared.former.iter().rev().map(String::as_str);
        let mut holders: Vec<&Holder> = former.clone().flat_map(|name| self.named(name)).collect();
        plant!(crate::planted::CHOICE, WasIgnoresLaterNames, holders.retain(|it| it.is_first));
        let is_stored = |holder: &Holder| holder.is_first && !holder.is_labelled;
        let names_of = |holder: &Holder| -> Vec<&str> {
            let had = |name: &&str| self.named(name).iter().any(|it| it.at == holder.at);
            former.clone().filter(had).collect()
        };
        let most = holders.iter().map(|holder| names_of(holder).len()).max();
        holders.retain(|holder| is_stored(holder) || Some(names_of(holder).len()) == most);
        // First an application's rename, then one that is made, then one that is still to be made.
        holders.sort_by_key(|holder| {
            let now = (self.asker != Asker::Application).then(|| self.present_name(holder));
            let is_made = now == Some(declared.name) && names_of(holder) != [declared.name];
            let is_due = now == declared.former.first().map(String::as_str);
            (!is_stored(holder), !is_made, !is_due)
        });
        holders.iter().map(|holder| holder.at).collect()
    }

    /// What a drop means, unless a declaration needs it. With a `was`, or a name such as `note__2`,
    /// it gives a first name.
    fn pending(&self, names: &[String]) -> Vec<usize> {
        let is_exact = names.len() > 1 || names.iter().any(|name| earlier_name(name).is_some());
        let first = &names[names.len().saturating_sub(1)..];
        match self.dropped_by_first(first).next().filter(|_| is_exact) {
            Some(thing) => vec![thing],
            None => self.dropped_by_present(names),
        }
    }

    /// The things that have one of these names now, unless its `drop` is spent. An application's
    /// own names do not count, since its drops leave no tombstones that would tell.
    fn dropped_by_present(&self, names: &[String]) -> Vec<usize> {
        let holders = names.iter().filter_map(|name| {
            let holder = self.present_holder(name)?;
            let is_meant = holder.is_labelled && !self.holders.was_dropped(self.scope, name);
            (holder.is_first || is_meant).then_some(holder.at)
        });
        holders.collect()
    }

    /// The things that had one of these names first, unless its `drop` is spent.
    fn dropped_by_first(&self, names: &[String]) -> impl Iterator<Item = usize> {
        names.iter().rev().filter_map(|name| {
            let holder = self.named(name).iter().find(|holder| holder.is_first)?;
            (!holder.is_labelled || !self.holders.was_dropped(self.scope, name))
                .then_some(holder.at)
        })
    }

    /// True if a schema renamed this earlier holder, and the program does not know its new name.
    fn is_left_by_older(&self, holder: &Holder) -> bool {
        !holder.is_present && holder.is_recorded && !self.knows_present_name(holder)
    }

    fn knows_present_name(&self, holder: &Holder) -> bool {
        self.unrenamed.contains(self.present_name(holder))
    }

    pub(super) fn doubts(&self, chosen: &[Option<usize>]) -> Vec<Doubt> {
        let taken: BTreeSet<usize> = chosen.iter().flatten().copied().collect();
        let plain = self.declared.iter().zip(chosen).filter(|(declared, _)| declared.is_plain());
        plain.filter_map(|(declared, chosen)| self.doubt(declared, *chosen, &taken)).collect()
    }

    fn doubt(
        &self,
        declared: &Declared<'_>,
        chosen: Option<usize>,
        taken: &BTreeSet<usize>,
    ) -> Option<Doubt> {
        let present = self.present_holder(declared.name)?;
        let first = |thing| self.first_name(thing);
        let (name, own) = (spelled(declared.name).to_string(), first(present.at));
        let Some(chosen) = chosen else {
            let explanation = format!(
                "an earlier {name} was dropped, and {own} has its name now; declare `{name} was \
                 {own}` for that one"
            );
            let is_reused = self.holders.was_dropped(self.scope, declared.name);
            return is_reused.then_some(Doubt {
                name,
                explanation,
                taken_for: None,
                is_settled: true,
            });
        };
        let is_rival = |holder: &&Holder| match chosen == present.at {
            true => !holder.is_present && holder.is_first && !taken.contains(&holder.at),
            false => holder.at == chosen,
        };
        let earlier = self.named(declared.name).iter().find(is_rival)?;
        let now = spelled(self.present_name(earlier));
        let explanation = format!(
            "the earlier {name} is called {now} now, and another has its name; declare `{name} was \
             {own}` for the present one, or `{now} was {}` for the earlier one",
            first(earlier.at),
        );
        let taken_for = Some(first(chosen).to_owned());
        Some(Doubt { name, explanation, taken_for, is_settled: self.is_left_by_older(earlier) })
    }
}

/// Pairs takers with things by augmenting paths. A taker that has a thing never ends without one.
struct Pairing {
    /// The things that each taker accepts.
    candidates: Vec<Vec<usize>>,
    /// By their things.
    takers: BTreeMap<usize, usize>,
}

impl Pairing {
    /// The longest chain of takers that move for one other. It bounds the recursion.
    const MOVES_MAX: usize = 256;

    fn new(candidates: Vec<Vec<usize>>) -> Pairing {
        Pairing { candidates, takers: BTreeMap::new() }
    }

    fn add(&mut self, taker: usize) {
        self.pair(taker, &mut BTreeSet::new());
    }

    /// The thing of each taker.
    fn chosen(self) -> Vec<Option<usize>> {
        let mut chosen = vec![None; self.candidates.len()];
        for (thing, taker) in self.takers {
            chosen[taker] = Some(thing);
        }
        chosen
    }

    fn free_for(&self, taker: usize) -> Option<usize> {
        self.candidates[taker].iter().copied().find(|thing| !self.takers.contains_key(thing))
    }

    fn pair(&mut self, taker: usize, tried: &mut BTreeSet<usize>) -> bool {
        let candidates = self.candidates[taker].clone();
        let free = self.free_for(taker);
        let vacated = || {
            candidates.iter().copied().find(|thing| {
                let other = self.takers[thing];
                tried.len() < Self::MOVES_MAX && tried.insert(*thing) && self.pair(other, tried)
            })
        };
        let Some(thing) = free.or_else(vacated) else { return false };
        self.takers.insert(thing, taker);
        true
    }
}
