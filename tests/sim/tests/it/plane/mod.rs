mod clocks;
mod huge;
mod random;
mod restarts;
mod start_first;
mod stories;
