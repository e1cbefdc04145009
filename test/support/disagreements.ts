/** Matches the warnings that nodes disagree on their lease servers or object stores. No healthy cluster may log one. */
export const DISAGREEMENT = /uses other lease servers|hosts of an object type/;
