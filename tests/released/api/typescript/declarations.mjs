// Rewrites declaration files, so that assigning the current API to the released one fails when a program would break.

import ts from "typescript";

const { factory } = ts;

/** @type {(member: ts.ClassElement | ts.TypeElement) => boolean} */
function isPrivate(member) {
  const hasPrivateName = member.name !== undefined && ts.isPrivateIdentifier(member.name);
  return hasPrivateName || (ts.getCombinedModifierFlags(member) & ts.ModifierFlags.Private) !== 0;
}

/**
 * A function is assignable to one with more parameters, although a call with those arguments no longer compiles.
 * A last parameter `...surplus: never[]` prevents that.
 * @type {(parameters: readonly ts.ParameterDeclaration[]) => readonly ts.ParameterDeclaration[]}
 */
function refuseSurplus(parameters) {
  if (parameters.some((parameter) => parameter.dotDotDotToken)) return parameters;
  const dots = factory.createToken(ts.SyntaxKind.DotDotDotToken);
  const type = factory.createArrayTypeNode(factory.createKeywordTypeNode(ts.SyntaxKind.NeverKeyword));
  return [...parameters, factory.createParameterDeclaration(undefined, dots, "surplus", undefined, type)];
}

/** @type {(member: ts.Node) => member is ts.MethodDeclaration | ts.MethodSignature | ts.ConstructorDeclaration} */
function isCallable(member) {
  return ts.isMethodDeclaration(member) || ts.isMethodSignature(member) || ts.isConstructorDeclaration(member);
}

/**
 * Prints the members of a class or an interface. Private ones are left out, because they make two copies of a class incompatible.
 * Methods become properties, and constructors a static property, because tsc lets only the parameters of methods become narrower.
 * @type {(members: readonly (ts.ClassElement | ts.TypeElement)[], isCurrent: boolean, print: (node: ts.Node) => string) => string}
 */
function printMembers(members, isCurrent, print) {
  const visible = members.filter((member) => !isPrivate(member));
  const lines = visible.filter((member) => !isCallable(member)).map(print);
  /** @type {Map<string, string>} */
  const overloads = new Map();
  for (const member of visible.filter(isCallable)) {
    const modifiers = ts.getModifiers(member)?.map(print).join(" ") ?? "";
    const optional = member.questionToken ? "?" : "";
    const name = member.name ? `${modifiers} ${print(member.name)}${optional}` : "static new";
    const parameters = isCurrent ? refuseSurplus(member.parameters) : member.parameters;
    const signature = factory.createCallSignature(member.typeParameters, parameters, member.type);
    overloads.set(name, (overloads.get(name) ?? "") + print(signature));
  }
  for (const [name, signatures] of overloads) lines.push(`${name}: { ${signatures} };`);
  return lines.join("\n");
}

/**
 * Returns the text of the rewritten file.
 * @type {(file: ts.SourceFile, isCurrent: boolean) => string}
 */
export function rewrite(file, isCurrent) {
  const printer = ts.createPrinter({ removeComments: true });
  /** @type {(node: ts.Node) => string} */
  const print = (node) => printer.printNode(ts.EmitHint.Unspecified, node, file);
  const statements = file.statements.map((node) => {
    if (ts.isClassDeclaration(node) || ts.isInterfaceDeclaration(node)) {
      const header = file.text.slice(node.getStart(file), node.members.pos);
      return `${header}\n${printMembers(node.members, isCurrent, print)}\n}`;
    }
    if (ts.isFunctionDeclaration(node) && isCurrent) {
      const parameters = refuseSurplus(node.parameters);
      return print(factory.createFunctionDeclaration(node.modifiers, undefined, node.name, node.typeParameters, parameters, node.type, undefined));
    }
    return print(node);
  });
  return statements.join("\n");
}
