const entities: Readonly<Record<string, string>> = { '&': '&amp;', '<': '&lt;', '>': '&gt;', '"': '&quot;' }

/** Escapes XML or HTML text and attribute values. Drops control characters other than tab and newline. */
export const escapeMarkup = (text: string): string =>
  text
    .replaceAll(/[^\P{Cc}\n\t]/gu, '')
    .replaceAll(/[&<>"]/g, (character) => entities[character] ?? character)
