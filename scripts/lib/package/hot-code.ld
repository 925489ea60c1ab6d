/* Keeps the functions that the profile marks as hot on few pages, away from the cold ones.
   It does the work of `-z keep-text-section-prefix`, which Zig does not accept. */
SECTIONS {
  .text.hot : { *(.text.hot .text.hot.*) }
  .text.unlikely : { *(.text.unlikely .text.unlikely.*) }
} INSERT BEFORE .text;
