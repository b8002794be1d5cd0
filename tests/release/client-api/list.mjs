// Prints the public API of the TypeScript library, as the compiler sees the exports of `index.ts`.
import ts from 'typescript'

const index = `${process.argv[2]}/src/index.ts`
const program = ts.createProgram([index], {
  strict: true,
  target: ts.ScriptTarget.ES2025,
  module: ts.ModuleKind.NodeNext,
  lib: ['lib.es2025.d.ts'],
  types: ['node'],
})
const checker = program.getTypeChecker()

/** The interfaces that programs pass in, such as options. Others may gain required members. */
const inputs = new Set()

const print = (name, fact) => console.log(`${name}: ${fact}`)
const isOwn = (node) => node && !node.getSourceFile().isDeclarationFile
const isOptional = (symbol) => (symbol.flags & ts.SymbolFlags.Optional) !== 0
const members = (type) => (type.isUnion() ? type.types : [type])
const text = (type) => checker.typeToString(type, undefined, ts.TypeFormatFlags.NoTruncation)
const union = (type) => members(type).map(text).sort().join(' | ')

function isPublic(node) {
  if (!isOwn(node) || (node.name && ts.isPrivateIdentifier(node.name))) return false
  const isInternal = ts.getJSDocTags(node).some((tag) => tag.tagName.text === 'internal')
  return !isInternal && !(ts.getCombinedModifierFlags(node) & ts.ModifierFlags.Private)
}

const properties = (type) =>
  checker.getPropertiesOfType(type).filter((one) => one.declarations?.some(isPublic))

/** Each member of a union is a fact, so that an input may accept more. */
function printInput(name, type, label = '') {
  markInput(type)
  for (const member of members(type)) {
    const isLiteral = member.symbol?.flags & ts.SymbolFlags.TypeLiteral && properties(member).length
    if (isLiteral) {
      print(`${name}(${label})`, 'object')
      printMembers(`${name}(${label})`, member, true)
    } else print(name, `${label ? `${label} ` : ''}accepts ${text(member)}`)
  }
}

function markInput(type) {
  for (const member of members(type)) {
    const isInterface = member.symbol?.flags & ts.SymbolFlags.Interface
    if (!isInterface || inputs.has(member.symbol)) continue
    inputs.add(member.symbol)
    for (const one of properties(member)) markInput(checker.getTypeOfSymbol(one))
  }
}

function printSignatures(name, all) {
  const signatures = all.filter(({ declaration }) => !isOwn(declaration) || isPublic(declaration))
  for (const signature of signatures) {
    print(name, `returns ${union(signature.getReturnType())}`)
    signature.typeParameters?.forEach((_, at) => print(name, `has type parameter ${at}`))
    signature.parameters.forEach((parameter, at) => {
      const rest = ts.isRestParameter(parameter.valueDeclaration) ? '...' : ''
      printInput(name, checker.getTypeOfSymbol(parameter), `argument ${rest}${at}`)
    })
  }
  const required = Math.min(...signatures.map((one) => one.minArgumentCount))
  for (let at = 0; signatures.length > 0 && at < required; at++) {
    print(name, `requires argument ${at}`)
  }
}

function printMembers(name, type, isInput = inputs.has(type.symbol)) {
  for (const member of properties(type)) {
    // The names of symbols, such as `__@asyncDispose@12`, end in a number that varies.
    const path = `${name}.${member.name.replace(/^__(@\w+)@\d+$/, '$1')}`
    const own = checker.getTypeOfSymbol(member)
    if (isInput && !isOptional(member)) print(name, `requires ${member.name}`)
    if (member.flags & ts.SymbolFlags.Method) {
      printSignatures(path, own.getNonNullableType().getCallSignatures())
    } else if (isInput) printInput(path, own)
    else print(path, `has type ${union(own)}`)
  }
}

function printBases(name, type) {
  for (const base of type.getBaseTypes() ?? []) {
    print(name, `inherits ${base.symbol.name}`)
    printBases(name, base)
  }
}

function printValue(name, symbol) {
  const type = checker.getTypeOfSymbol(symbol)
  print(name, 'value')
  if (symbol.flags & ts.SymbolFlags.Variable) return print(name, `has type ${union(type)}`)
  printSignatures(name, type.getCallSignatures())
  printSignatures(`new ${name}`, type.getConstructSignatures())
  printMembers(`typeof ${name}`, type)
  if (symbol.flags & ts.SymbolFlags.Class) printType(name, symbol)
}

function printType(name, symbol) {
  const type = checker.getDeclaredTypeOfSymbol(symbol)
  print(name, 'type')
  if (type.isUnion()) return printInput(name, type)
  printSignatures(name, type.getCallSignatures())
  printBases(name, type)
  printMembers(name, type)
}

const module = checker.getSymbolAtLocation(program.getSourceFile(index))
const exported = checker.getExportsOfModule(module).map((one) => {
  const symbol = one.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(one) : one
  const isTypeOnly = one.declarations.some(ts.isTypeOnlyImportOrExportDeclaration)
  return { name: one.name, symbol, isValue: !isTypeOnly && symbol.flags & ts.SymbolFlags.Value }
})
// Values come first: their parameters show which interfaces are inputs.
for (const { name, symbol, isValue } of exported) if (isValue) printValue(name, symbol)
for (const { name, symbol, isValue } of exported) if (!isValue) printType(name, symbol)
